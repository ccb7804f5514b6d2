//! Serves Oxkeeper's own commands on the local socket, to root and the server's user. It works without the admin port.

use super::commands::{Handler, unknown};
use super::{Running, Shared};
use crate::config::Config;
use crate::os::admin_socket;
use crate::os::local_socket::Process;
use crate::security::auth::Policy;
use crate::server::{ServerError, task_thread};
use crate::survey::LocalEndpoint;
use axum::body::Body;
use axum::http::{Method, Request};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::net::UnixStream;

/// Marks a request from the local socket, with the caller's user id.
#[derive(Clone, Copy)]
pub(super) struct LocalUser(pub u32);

pub(in crate::server) struct LocalAdmin {
    pub(super) shared: Arc<Shared>,
}

impl LocalAdmin {
    pub fn new(config: &Config, policy: Arc<Policy>, running: Running) -> Self {
        let shared = Shared::new(config, policy, Arc::default());
        shared.running.get_or_init(|| running);
        LocalAdmin { shared }
    }

    /// Binds the socket, and starts the thread that serves it.
    pub fn listen(&self) -> Result<(), ServerError> {
        let shared = self.shared.clone();
        let serving = admin_socket::listen(move |socket, user| serve(shared.clone(), socket, LocalUser(user)));
        task_thread("admin-local", serving.map_err(ServerError::system("local admin socket"))?)?;

        let running = self.shared.running.get().expect("the constructor has set it");
        let Process { pid, namespace } = Process::own();
        running.runner.local.get_or_init(|| LocalEndpoint { pid, namespace, instance: rand::random() });
        Ok(())
    }
}

async fn serve(shared: Arc<Shared>, socket: UnixStream, user: LocalUser) {
    let service = hyper::service::service_fn(move |mut request: Request<Incoming>| {
        let shared = shared.clone();
        let name = request.uri().path().trim_start_matches('/').to_owned();
        let post = request.method() == Method::POST;
        request.extensions_mut().insert(user);

        async move {
            Ok::<_, Infallible>(match Handler::of(&name) {
                Some(handler) => handler.run(&shared, &name, post, request.map(Body::new)).await,
                None => unknown(&name),
            })
        }
    });

    // The caller reports a failed exchange.
    let _ = http1::Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service).await;
}
