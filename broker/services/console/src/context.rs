//! What a page handler receives.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use millrace_admin::error::Error;
use millrace_client::Client;
use millrace_http::{Budget, Holder, Workers};
use parking_lot::Mutex;

use crate::history::History;
use crate::host::{Host, Privileges};
use crate::need::Need;
use crate::params::Params;
use crate::reply::{Problem, Reply, status_of};
use crate::sessions::Session;

pub struct Cx<'a> {
    /// Authenticated as the user.
    pub client: Client,
    /// Whom memory is charged to.
    pub holder: Holder,
    /// The browser's or proxy's address.
    pub address: IpAddr,
    /// The query of a GET, or the form of a POST.
    pub params: &'a Params,
    /// From the table of routes.
    pub needs: &'static [Need],
    pub session: Arc<Session>,
    pub host: &'a dyn Host,
    pub history: &'a Mutex<History>,
    /// One permit for each request that reads records.
    pub scans: &'a Workers,
    /// The memory of exported files.
    pub exports: &'a Budget,
}

impl Cx<'_> {
    pub fn privileges(&self) -> Privileges {
        self.host.privileges(&self.session.principal, self.address)
    }

    /// The registry that has the schemas of records: an external one, or else this broker's.
    pub fn schemas(&self) -> Result<millrace_registry::client::Client, String> {
        let own = || self.host.own_registry(&self.session.principal, self.address);
        let missing = || "this broker has neither schema.registry.listeners nor schema.registry.url".to_owned();
        self.host.external_registry().or_else(own).ok_or_else(missing)
    }

    /// For a denial, the remedy names the missing one of `needs`.
    pub fn problem(&self, needs: &[Need], error: &Error) -> Problem {
        let needed = match error {
            Error::Refused { code, .. } => Need::denied_by(needs, *code, self.params.get("name").map(str::trim)),
            _ => None,
        };
        match needed {
            Some(acl) => Problem::new(error.what(), format!("{} needs {acl}.", self.session.principal)),
            None => Problem::of(error),
        }
    }

    /// Shows invalid input or a missing permission in `template`, so that its form and tabs stay usable.
    pub fn error_in(&self, template: &'static str, error: &Error) -> Reply {
        let status = status_of(error);
        let keeps_page = matches!(status, StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN);
        Reply::failure(status, if keeps_page { template } else { "error.html" }, self.problem(self.needs, error))
    }
}
