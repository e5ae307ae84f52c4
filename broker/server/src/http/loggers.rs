//! `/debug/loggers`: levels of the log at run time, also of a controller alone, which no client of Kafka's can ask.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use millrace_core::logging::{find, level_names};

use super::Shown;

pub fn routes() -> Router<Shown> {
    Router::new().route("/debug/loggers", get(list)).route("/debug/loggers/{name}", put(change))
}

/// Every logger with its level.
async fn list(State(shown): State<Shown>) -> String {
    shown.loggers.levels().iter().map(|(name, level)| format!("{name:<30}{level}\n")).collect()
}

/// Gives a logger the level of the body. With an empty one it follows its room or the root logger again.
async fn change(State(shown): State<Shown>, Path(name): Path<String>, body: String) -> (StatusCode, String) {
    let Some(logger) = find(&name) else {
        return (StatusCode::NOT_FOUND, format!("there is no logger {name}; /debug/loggers lists them\n"));
    };
    let level = body.trim().to_ascii_uppercase();
    if !level.is_empty() && !level_names().any(|known| known == level) {
        let names: Vec<&str> = level_names().collect();
        return (StatusCode::BAD_REQUEST, format!("there is no level {level}; these are: {}\n", names.join(", ")));
    }
    shown.loggers.change(&[(logger, Some(&*level).filter(|level| !level.is_empty()))]);
    let now = shown.loggers.levels().into_iter().find(|(known, _)| *known == logger);
    (StatusCode::OK, format!("{logger} {}\n", now.map_or("", |(_, level)| level)))
}
