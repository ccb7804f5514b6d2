//! The metrics endpoint (`metricsProvider.httpHost`, `httpPort`, `httpsPort`). It serves `GET /metrics`, and answers
//! other requests as Apache ZooKeeper does. It runs on one thread, and limits the number of connections.

use super::HttpEndpoint;
use super::command_runner::Output;
use super::monitor::Monitor;
use crate::config::Config;
use crate::os::resolver::look_up;
use crate::server::net::addresses::{bind, configured_address};
use crate::server::net::endpoint::Endpoint;
use crate::server::net::limits::{Connections, PortKind};
use crate::server::net::named_port::NamedPort;
use crate::server::tls::Https;
use crate::server::{ServerError, thread};
use crate::telemetry::admin::prometheus::CONTENT_TYPE;
use hyper::header::{ALLOW, CONTENT_TYPE as TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::collections::HashSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of connections. Further ones are closed at once, so that they do not wait behind a caller that
/// holds many.
const CONNECTIONS_MAX: usize = 256;
/// The maximum number of connections from one IP address.
const CONNECTIONS_OF_ADDRESS_MAX: usize = 32;
/// A connection without a request for so long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The maximum size of a request line with its headers, in bytes.
const HEAD_MAX: usize = 16 << 10;
/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The kind of response that a request gets.
#[derive(Debug, PartialEq, Eq)]
enum Answer {
    /// The samples with these names, or all samples if the set is empty.
    Readings(HashSet<String>),
    /// The list of allowed methods.
    Options,
    /// An error status with an empty body.
    Refused(StatusCode),
}

/// A bound port, and its TLS side if it has one.
pub struct Port(NamedPort, SocketAddr, Option<Arc<Https>>);

/// The metrics ports with their TLS settings, the plaintext one first. Empty unless the provider is Prometheus.
pub(in crate::server) fn endpoints(config: &Config) -> Result<Vec<HttpEndpoint>, ServerError> {
    if crate::server::provider_of(config) != crate::telemetry::metrics::Provider::Prometheus {
        return Ok(Vec::new());
    }
    let plain = config.metrics_plain_port().filter(|port| Some(*port) != config.metrics_https_port());
    let ports = [
        ("metricsProvider.httpPort", plain, None),
        ("metricsProvider.httpsPort", config.metrics_https_port(), Https::of_metrics(config)?),
    ];
    let host = &config.metrics_http_host;
    let endpoint = |key, port| match look_up(host, port).first() {
        Some(address) => Ok(Endpoint::at(key, *address, true)),
        None => {
            let error = io::Error::other(format!("cannot resolve {host} (metricsProvider.httpHost)"));
            Err(ServerError::Listen { address: SocketAddr::new([0, 0, 0, 0].into(), port), error })
        }
    };
    ports.into_iter().filter_map(|(key, port, https)| Some(endpoint(key, port?).map(|at| (at, https)))).collect()
}

/// Listens on the [`endpoints`], if there are any.
pub fn listen(config: &Config) -> Result<Option<Vec<Port>>, ServerError> {
    let ports = endpoints(config)?
        .into_iter()
        .map(|(endpoint, https)| open(&config.metrics_http_host, endpoint.addresses[0], https));
    Ok(Some(ports.collect::<Result<Vec<_>, _>>()?).filter(|ports| !ports.is_empty()))
}

fn open(host: &str, address: SocketAddr, https: Option<Arc<Https>>) -> Result<Port, ServerError> {
    let open = || {
        let listener = bind(address)?;
        let address = configured_address(&listener, address.ip())?;
        Ok(Port(NamedPort::new(listener, host, bind)?, address, https))
    };
    open().map_err(|error| ServerError::Listen { address, error })
}

/// Serves the ports on a new thread. Returns the address of the first one.
pub fn start(ports: Vec<Port>, monitor: Arc<Monitor>) -> Result<SocketAddr, ServerError> {
    let failed = |error| ServerError::System { what: "metrics endpoint", error };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let first = ports[0].1;
    for Port(listener, address, https) in ports {
        tracing::info!(%address, https = https.as_ref().map(|_| true), "serving Prometheus metrics at /metrics");
        https.iter().for_each(|https| https.register(&monitor.driver.live, None));
        runtime.spawn(accept(listener, https, monitor.clone()));
    }
    thread("metrics".into(), move || runtime.block_on(std::future::pending::<()>())).map(|_| first)
}

async fn accept(mut listener: NamedPort, https: Option<Arc<Https>>, monitor: Arc<Monitor>) {
    https.clone().map(Https::watch).map(tokio::spawn);
    let limits = Connections::new(CONNECTIONS_OF_ADDRESS_MAX, CONNECTIONS_MAX);
    loop {
        let (socket, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "accept failed on the metrics port");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(permit) = limits.admit(peer.ip()).filter(|_| PortKind::Http.may_keep(&socket)) else {
            tracing::debug!(%peer, "too many connections to the metrics port");
            continue;
        };
        let (monitor, https) = (monitor.clone(), https.clone());
        tokio::spawn(async move {
            let Some(socket) = Https::accept(https.as_deref(), socket, peer.ip()).await else { return };
            let service = service_fn(|request| respond(request, &monitor));
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).max_buf_size(HEAD_MAX);
            if let Err(error) = server.serve_connection(TokioIo::new(socket), service).await {
                tracing::debug!(%error, "a connection to the metrics port failed");
            }
            drop(permit);
        });
    }
}

async fn respond<B>(request: Request<B>, monitor: &Arc<Monitor>) -> io::Result<Response<Output>> {
    let mut response = Response::new(Output::from(String::new()));
    match answer(request.method(), request.uri().path(), request.uri().query().unwrap_or("")) {
        Answer::Readings(names) => {
            response.headers_mut().insert(TYPE, HeaderValue::from_static(CONTENT_TYPE));
            *response.body_mut() = monitor.scrape(names).await?;
        }
        Answer::Options => {
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD, POST, TRACE, OPTIONS"));
        }
        Answer::Refused(status) => *response.status_mut() = status,
    }
    Ok(response)
}

/// Chooses the same response as Apache ZooKeeper (`io.prometheus.client.exporter.MetricsServlet` in Jetty).
fn answer(method: &Method, path: &str, query: &str) -> Answer {
    match *method {
        Method::TRACE => Answer::Refused(StatusCode::FORBIDDEN),
        _ if path != "/metrics" => Answer::Refused(StatusCode::NOT_FOUND),
        Method::GET | Method::HEAD | Method::POST => Answer::Readings(names(query)),
        Method::OPTIONS => Answer::Options,
        _ => Answer::Refused(StatusCode::METHOD_NOT_ALLOWED),
    }
}

/// The values of the parameter `name[]`.
pub fn names(query: &str) -> HashSet<String> {
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.filter(|(name, _)| decoded(name) == "name[]").map(|(_, value)| decoded(value)).collect()
}

/// Percent-decodes a query parameter. Invalid UTF-8 yields the empty string, which matches no metric.
fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8().unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_binds_ipv4_as_in_java() {
        let config = Config {
            metrics_provider_class: "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider".into(),
            metrics_http_host: "localhost".into(),
            metrics_http_port: 0,
            ..Config::default()
        };
        assert_eq!(listen(&config).unwrap().unwrap()[0].1.ip().to_string(), "127.0.0.1");
    }

    /// The expected statuses were recorded from Apache ZooKeeper's metrics port.
    #[test]
    fn only_the_metrics_path_is_served() {
        let status = |method: Method, path| match answer(&method, path, "") {
            Answer::Readings(_) | Answer::Options => 200,
            Answer::Refused(status) => status.as_u16(),
        };
        for (method, path, wanted) in [
            (Method::GET, "/metrics", 200),
            (Method::HEAD, "/metrics", 200),
            (Method::POST, "/metrics", 200),
            (Method::OPTIONS, "/metrics", 200),
            (Method::PUT, "/metrics", 405),
            (Method::DELETE, "/metrics", 405),
            (Method::TRACE, "/metrics", 403),
            (Method::TRACE, "/", 403),
            (Method::GET, "/", 404),
            (Method::GET, "/metrics/", 404),
            (Method::GET, "/metrics/x", 404),
        ] {
            assert_eq!(status(method.clone(), path), wanted, "{method} {path}");
        }
    }

    #[test]
    fn names_are_taken_from_the_query() {
        let all = |query: &str| {
            let mut all: Vec<_> = names(query).into_iter().collect();
            all.sort_unstable();
            all
        };
        assert_eq!(all("name[]=uptime&name%5B%5D=a%5fb&x=1"), ["a_b", "uptime"]);
        assert_eq!(all("name=uptime&x"), [""; 0]);
        assert_eq!(all("name[]="), [""]);
        assert_eq!(all("name[]=%ff%"), [""], "no UTF-8, no name");
        assert_eq!(decoded("100%+%2"), "100% %2");
    }
}
