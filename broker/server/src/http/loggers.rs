//! `/debug/loggers`: changes log levels at run time. This also works on a controller-only node, which Kafka clients
//! cannot reach.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use millrace_logging::{find, level_names};

use super::HttpState;

pub fn routes() -> Router<HttpState> {
    Router::new().route("/debug/loggers", get(list)).route("/debug/loggers/{name}", put(change))
}

/// Every logger with its level.
async fn list(State(state): State<HttpState>) -> String {
    state.loggers.levels().iter().map(|(name, level)| format!("{name:<30}{level}\n")).collect()
}

/// Sets a logger to the level in the body. An empty body makes it inherit from its crate's logger or the root logger.
async fn change(State(state): State<HttpState>, Path(name): Path<String>, body: String) -> (StatusCode, String) {
    let Some(logger) = find(&name) else {
        return (StatusCode::NOT_FOUND, format!("unknown logger {name}; /debug/loggers lists them\n"));
    };
    let level = body.trim().to_ascii_uppercase();
    if !level.is_empty() && !level_names().any(|known| known == level) {
        let names: Vec<&str> = level_names().collect();
        return (StatusCode::BAD_REQUEST, format!("unknown level {level}; valid levels: {}\n", names.join(", ")));
    }
    state.loggers.change(&[(logger, Some(&*level).filter(|level| !level.is_empty()))]);
    let now = state.loggers.levels().into_iter().find(|(known, _)| *known == logger);
    (StatusCode::OK, format!("{logger} {}\n", now.map_or("", |(_, level)| level)))
}
