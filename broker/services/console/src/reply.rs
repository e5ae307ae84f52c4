//! What a page handler returns.

use axum::http::StatusCode;
use bytes::Bytes;
use millrace_admin::error::{Error, Exit};
use millrace_metadata::ErrorCode;
use serde::{Deserialize, Serialize};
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
#[derive(Serialize, Deserialize)]
pub struct Problem {
    pub what: String,
    pub remedy: String,
}

#[derive(Serialize)]
struct ErrorPage {
    status: u16,
    error: Problem,
}

impl Problem {
    pub fn new(what: impl Into<String>, remedy: impl Into<String>) -> Problem {
        Problem { what: what.into(), remedy: remedy.into() }
    }

    pub fn of(error: &Error) -> Problem {
        Problem::new(error.what(), remedy(error))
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
        Reply::failure(status, "error.html", Problem::new(what, remedy))
    }

    /// The template reads the problem as `error`.
    pub fn failure(status: StatusCode, template: &'static str, error: Problem) -> Reply {
        Reply::Page { status, template, values: to_values(&ErrorPage { status: status.as_u16(), error }) }
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Reply {
        Reply::failure(status_of(&error), "error.html", Problem::of(&error))
    }
}

pub fn status_of(error: &Error) -> StatusCode {
    match (error, error.exit()) {
        _ if is_missing(error) => StatusCode::NOT_FOUND,
        (Error::Call(_) | Error::Unknown(_), _) | (_, Exit::Unreachable) => StatusCode::SERVICE_UNAVAILABLE,
        (_, Exit::NotPermitted) => StatusCode::FORBIDDEN,
        (_, Exit::Usage) => StatusCode::BAD_REQUEST,
        _ => StatusCode::CONFLICT,
    }
}

fn is_missing(error: &Error) -> bool {
    use ErrorCode::{BrokerIdNotRegistered, GroupIdNotFound, UnknownTopicOrPartition};
    matches!(error, Error::Refused { code: UnknownTopicOrPartition | GroupIdNotFound | BrokerIdNotRegistered, .. })
}

/// Replaces the remedies that name the options of the `millrace` command.
fn remedy(error: &Error) -> &str {
    match error {
        Error::Unreachable { .. } | Error::Call(_) => "A broker may be down. The overview shows the cluster's health.",
        Error::Handshake { server, .. } if server != millrace_registry::client::SERVER => {
            "Check that all brokers configure the console's listener alike."
        }
        // Brokers list only the groups that the user may describe.
        Error::Refused { code: ErrorCode::GroupIdNotFound, .. } => {
            "It may have been deleted, the link is wrong, or you lack Describe on the group."
        }
        _ if is_missing(error) => "It may have been deleted, or the link is wrong.",
        _ if error.remedy().contains("--timeout") => "Try again. The overview shows the cluster's health.",
        _ => error.remedy(),
    }
}
