//! `/livez` and `/readyz`. Neither waits for the core on the admin server's thread.

use super::routes::text;
use super::{AdminServer, Shared, address, admin_listener};
use crate::config::Config;
use crate::server::admin::health::HealthView;
use crate::server::admin::scrape::{self, Source};
use crate::server::threads::blocking;
use crate::server::{ServerError, locked};
use crate::survey::LOADING;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use std::sync::Arc;
use std::time::Duration;

/// How long `/readyz` waits for the core's lock.
const READY_TIMEOUT: Duration = Duration::from_secs(3);
/// The idle timeout of connections while there is no server.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

fn ok() -> Response {
    text(StatusCode::OK, "ok\n")
}

fn not_serving(why: &str) -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, format!("not serving: {why}\n"))
}

/// Fails only if a restart would help.
pub(super) async fn live(State(shared): State<Arc<Shared>>) -> Response {
    locked(&shared.stuck).map_or_else(ok, not_serving)
}

/// Succeeds if clients are served: here or, on a leader with `leaderServes=no`, by the other members.
pub(super) async fn ready(State(shared): State<Arc<Shared>>) -> Response {
    if let Some(what) = *locked(&shared.stuck) {
        return not_serving(what);
    }
    let asking = async {
        let permit = shared.readiness.clone().lock_owned().await;
        blocking(move || (readiness(&shared), permit)).await
    };
    match tokio::time::timeout(READY_TIMEOUT, asking).await {
        Ok(Ok((response, _))) => response,
        _ => not_serving("the write path does not respond"),
    }
}

fn readiness(shared: &Shared) -> Response {
    let Some(running) = shared.running.get() else {
        let progress = shared.progress.describe().map(|progress| format!("; {progress}"));
        return not_serving(&format!("{LOADING}{}", progress.unwrap_or_default()));
    };
    let (has_role, health) = (running.runner.is_serving(), HealthView::of(&running.driver));
    let reason = shared.guard().or_else(|| running.driver.progress()).filter(|_| !has_role);
    match reason.or_else(|| health.obstacle(has_role)) {
        Some(why) => not_serving(&why),
        None if has_role => text(StatusCode::OK, format!("ok\n{}", health.warnings())),
        None => not_serving("there is no leader, or the server is shutting down"),
    }
}

/// Serves the admin port of a process that cannot start its server yet: `/livez` and `/metrics` succeed, and every
/// other route says why.
pub(in crate::server) async fn serve_probes(
    config: &Config,
    why: &'static str,
    metrics: Source,
) -> Result<(), ServerError> {
    let Some((endpoint, https)) = AdminServer::endpoint(config)? else { return Ok(()) };
    let (listener, _) = address::bind(&endpoint, &config.admin_server_address).map_err(ServerError::Admin)?;
    let routes = Router::new()
        .route("/livez", get(|| async { ok() }))
        .route("/metrics", get(scrape::respond))
        .fallback(move || async move { not_serving(why) })
        .with_state(metrics);
    admin_listener(Some(IDLE_TIMEOUT)).serve(listener, routes, https).await;
    Ok(())
}
