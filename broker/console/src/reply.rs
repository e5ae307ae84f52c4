//! What a page handler returns.

use axum::http::StatusCode;
use bytes::Bytes;
use millrace_admin::error::{Error, Exit};
use millrace_metadata::ErrorCode;
use serde::Serialize;
use serde_json::Value;

use crate::host::Clip;
use crate::params::url;
use crate::templates::to_values;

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

/// An error in one part of a page.
#[derive(Serialize)]
pub struct Problem {
    what: String,
    remedy: String,
}

#[derive(Serialize)]
struct ErrorPage {
    status: u16,
    error: Problem,
}

impl Problem {
    pub fn of(error: &Error) -> Problem {
        Problem { what: error.what(), remedy: remedy(error).to_owned() }
    }
}

impl Reply {
    pub fn page(template: &'static str, page: impl Serialize) -> Result<Reply, Error> {
        Ok(Reply::Page { status: StatusCode::OK, template, values: to_values(&page) })
    }

    /// Follows a change. `done` selects a message in `layout.html`.
    pub fn done(page: &str, query: &[(&str, &str)], done: &str) -> Result<Reply, Error> {
        Ok(Reply::Redirect(url(page, &[query, &[("done", done)]].concat())))
    }

    pub fn refusal(status: StatusCode, what: &str, remedy: &str) -> Reply {
        let error = Problem { what: what.to_owned(), remedy: remedy.to_owned() };
        let values = to_values(&ErrorPage { status: status.as_u16(), error });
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
