//! One line of the audit log. The field names and their values are public API.

use std::io;
use std::net::IpAddr;

use serde::Serialize;

use crate::principal::Principal;

/// Bounds each text that a client can choose.
const MAX_FIELD_BYTES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    Authentication,
    Denial,
    Change,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Success,
    Failure,
    /// Some resources of the request were changed.
    Partial,
    Denied,
    /// The client disconnected, or the request timed out. The change may have been applied.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    pub event: Event,
    /// For a failed authentication, whom the client claimed to be.
    pub principal: Option<String>,
    pub address: Option<IpAddr>,
    pub action: &'static str,
    pub resource: Option<String>,
    pub outcome: Outcome,
    pub reason: Option<String>,
    /// In a summary, the number of omitted lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    #[serde(flatten)]
    entry: &'a Entry,
}

impl Entry {
    pub fn new(event: Event, action: &'static str, address: IpAddr, outcome: Outcome) -> Entry {
        let address = Some(address.to_canonical());
        Entry { event, principal: None, address, action, resource: None, outcome, reason: None, count: None }
    }

    #[must_use]
    pub fn by(self, principal: &Principal) -> Entry {
        Entry { principal: Some(principal.to_string()), ..self }
    }

    #[must_use]
    pub fn on(self, resource: impl Into<String>) -> Entry {
        Entry { resource: Some(resource.into()), ..self }
    }

    #[must_use]
    pub fn because(self, reason: impl Into<String>) -> Entry {
        Entry { reason: Some(reason.into()), ..self }
    }

    pub(super) fn truncated(mut self) -> Entry {
        for text in [&mut self.principal, &mut self.resource, &mut self.reason].into_iter().flatten() {
            text.truncate(text.floor_char_boundary(MAX_FIELD_BYTES));
        }
        self
    }

    pub(super) fn line(&self) -> io::Result<Vec<u8>> {
        let time = jiff::Timestamp::now().to_string();
        let mut line = serde_json::to_vec(&Line { time, entry: self })?;
        line.push(b'\n');
        Ok(line)
    }
}
