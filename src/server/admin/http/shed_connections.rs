//! The command `shed_connections` of Apache ZooKeeper 3.10: closes a share of the client connections, so that clients
//! spread over the ensemble again. Their sessions stay.

use super::Running;
use super::commands::document;
use crate::reactor::CloseReason;
use crate::reactor::messages::Delivery;
use crate::telemetry::admin::json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The name of the command, and its alias.
pub(super) const NAMES: [&str; 2] = ["shed_connections", "shed"];
const BODY_BYTES_MAX: usize = 4096;
/// How long the body, and each reactor, may take.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(running: &Running, body: Body) -> Response {
    let percentage = match percentage(body).await {
        Ok(percentage) => percentage,
        Err(why) => return document(StatusCode::BAD_REQUEST, &json::refusal(NAMES[0], &why)),
    };
    let mut shed = 0;
    for mailbox in &running.driver.mailboxes {
        let (to, from) = oneshot::channel::<Vec<_>>();
        mailbox
            .query(Box::new(move |reactor| drop(to.send(reactor.connections().map(|(number, _)| number).collect()))));
        let numbers = timeout(TIMEOUT, from).await.ok().and_then(Result::ok).unwrap_or_default();
        let chosen = numbers.into_iter().filter(|_| rand::random_ratio(percentage, 100));
        let mut delivery = Delivery::default();
        chosen.for_each(|number| delivery.close(number, CloseReason::Shed));
        shed += delivery.items.len();
        mailbox.deliver(delivery);
        mailbox.wake();
    }
    tracing::info!(connections = shed, percentage, "closed client connections for the admin command shed_connections");
    let fields = [
        ("connections_shed", shed.into()),
        ("percentage_requested", percentage.into()),
        ("command", NAMES[0].into()),
        ("error", Value::Null),
    ];
    document(StatusCode::OK, &fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

async fn percentage(body: Body) -> Result<u32, String> {
    let invalid = |why: &dyn std::fmt::Display| format!("Invalid JSON or failed to read request body: {why}");
    let bytes = timeout(TIMEOUT, axum::body::to_bytes(body, BODY_BYTES_MAX)).await;
    let bytes = bytes.map_err(|error| invalid(&error))?.map_err(|error| invalid(&error))?;
    let fields =
        if bytes.is_empty() { Value::Null } else { serde_json::from_slice(&bytes).map_err(|error| invalid(&error))? };
    let value = fields.get("percentage").ok_or("Missing required field: percentage")?;
    let number = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok());
    Ok(number.filter(|number| (0.0..=100.0).contains(number)).ok_or("Percentage must be between 0 and 100")? as u32)
}
