//! What a page handler returns.

use axum::http::StatusCode;
use bytes::Bytes;
use millrace_admin::error::{Error, Exit};
use millrace_metadata::ErrorCode;
use serde_json::{Value, json};

use crate::host::Clip;
use crate::params::url;

pub enum Reply {
    Page {
        status: StatusCode,
        template: &'static str,
        values: Value,
    },
    /// To a relative URL.
    Redirect(String),
    Video(Clip),
    /// Is saved to a file and never displayed.
    Download {
        file_name: String,
        bytes: Bytes,
    },
}

impl Reply {
    pub fn page(template: &'static str, values: Value) -> Result<Reply, Error> {
        Ok(Reply::Page { status: StatusCode::OK, template, values })
    }

    /// Follows a change. `done` selects a message in `layout.html`.
    pub fn done(page: &str, query: &[(&str, &str)], done: &str) -> Result<Reply, Error> {
        Ok(Reply::Redirect(url(page, &[query, &[("done", done)]].concat())))
    }

    pub fn refusal(status: StatusCode, what: &str, remedy: &str) -> Reply {
        let values = json!({ "status": status.as_u16(), "error": { "what": what, "remedy": remedy } });
        Reply::Page { status, template: "error.html", values }
    }

    /// Shows invalid input or a missing permission in `template`, so that its form and tabs stay usable.
    pub fn error_in(template: &'static str, error: Error) -> Reply {
        match Reply::from(error) {
            Reply::Page { status: status @ (StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN), values, .. } => {
                Reply::Page { status, template, values }
            }
            other => other,
        }
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Reply {
        let status = match (&error, error.exit()) {
            (Error::Refused { code: ErrorCode::UnknownTopicOrPartition | ErrorCode::GroupIdNotFound, .. }, _) => {
                StatusCode::NOT_FOUND
            }
            (Error::Call(_) | Error::Unknown(_), _) | (_, Exit::Unreachable) => StatusCode::SERVICE_UNAVAILABLE,
            (_, Exit::NotPermitted) => StatusCode::FORBIDDEN,
            (_, Exit::Usage) => StatusCode::BAD_REQUEST,
            _ => StatusCode::CONFLICT,
        };
        Reply::refusal(status, &error.what(), remedy(&error))
    }
}

/// An error in one part of a page.
pub fn problem(error: &Error) -> Value {
    json!({ "what": error.what(), "remedy": remedy(error) })
}

/// Replaces the remedies that name the options of the `millrace` command.
fn remedy(error: &Error) -> &str {
    match error {
        Error::Unreachable { .. } | Error::Call(_) => "A broker may be down. The overview shows the cluster's health.",
        Error::Handshake { .. } => "Check that all brokers configure the console's listener alike.",
        Error::Refused { code: ErrorCode::UnknownTopicOrPartition | ErrorCode::GroupIdNotFound, .. } => {
            "It may have been deleted, or the link is wrong."
        }
        _ => error.remedy(),
    }
}
