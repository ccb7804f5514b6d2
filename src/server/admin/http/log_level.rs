//! The command `log_level`: GET shows the log filter, and POST replaces it until the next restart.

use super::access::{authorize, viewer};
use super::commands::document;
use super::{Shared, query};
use crate::telemetry::admin::json;
use crate::telemetry::logging::{self, FilterError};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::Value;

pub(super) const NAME: &str = "log_level";

pub(super) fn run(shared: &Shared, post: bool, request: &Request) -> Response {
    match filter_after(shared, post, request) {
        Ok(filter) => {
            let fields = [("filter", filter.into()), ("command", NAME.into()), ("error", Value::Null)];
            document(StatusCode::OK, &fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
        }
        Err((status, why)) => document(status, &json::refusal(NAME, &why)),
    }
}

fn filter_after(shared: &Shared, post: bool, request: &Request) -> Result<String, (StatusCode, String)> {
    let unavailable = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
    let running = shared.with_data(request).map_err(unavailable)?;
    authorize(shared, running, NAME, request).map_err(|(status, why)| (status, why.to_owned()))?;
    if !shared.settings.log_level_enabled {
        return Err(unavailable("admin.logLevel.enabled is off"));
    }
    let mut parameters = query::parameters(request.uri().query());
    let result = match (post, parameters.remove("filter"), parameters.is_empty()) {
        (false, None, true) => logging::current_filter(),
        (true, Some(filter), true) => {
            logging::set_filter(&filter).inspect(|filter| viewer(shared, request).log_change(NAME, Some(filter)))
        }
        _ => {
            return Err((
                StatusCode::BAD_REQUEST,
                "use GET without parameters, or POST with the parameter filter".into(),
            ));
        }
    };
    result.map_err(|error| match error {
        FilterError::NotInstalled => unavailable(&error.to_string()),
        FilterError::Invalid(_) => (StatusCode::BAD_REQUEST, error.to_string()),
    })
}
