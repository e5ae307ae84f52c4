//! Writes administrative changes to the audit log, one line for each resource of a request.

mod changes;

use std::any::Any;
use std::collections::BTreeSet;

use millrace_metadata::ErrorCode;
use millrace_metadata::document::FIREHOSE_TOPIC_PREFIX;
use millrace_security::Operation;
use millrace_security::audit::{self, Entry, Event, Outcome};
use millrace_wire::messages::{DeleteRecordsRequest, WriteTxnMarkersRequest};

use crate::context::NodeCx;

/// A running request. Dropping it writes the lines, so a client cannot avoid them by disconnecting.
pub struct Change {
    entry: Entry,
    resources: Vec<String>,
}

impl Change {
    /// `None` without an audit log, and for a request that changes nothing.
    #[inline]
    pub fn begin(cx: &NodeCx, request: &dyn Any) -> Option<Box<Change>> {
        if audit::is_enabled() { Change::describe(cx, request) } else { None }
    }

    fn describe(cx: &NodeCx, request: &dyn Any) -> Option<Box<Change>> {
        let resources = changes::resources(request)?;
        if is_delivery_cleanup(cx, request) || is_coordinator_marker(cx, request) {
            return None;
        }

        let entry = Entry::new(Event::Change, cx.api, cx.conn.peer_addr.ip(), Outcome::Unknown).by(cx.conn.principal());
        Some(Box::new(Change { entry, resources: resources.collect() }))
    }

    pub fn finish(mut self, response: &dyn Any) {
        let overall = changes::error_codes(response);
        let by_resource = changes::codes_by_resource(response);

        // A filter that names exactly one ACL needs no second line.
        let filters = BTreeSet::from_iter(&self.resources);
        for (acl, code) in changes::deleted_acls(response).filter(|(acl, _)| !filters.contains(acl)) {
            audit::record(|| with_outcome(self.entry.clone(), BTreeSet::from([code])).on(acl));
        }

        for resource in std::mem::take(&mut self.resources) {
            // The response names a configured resource without its settings.
            let name = match resource.rsplit_once(" (") {
                Some((name, _)) if self.entry.action.ends_with("AlterConfigs") => name,
                _ => &resource,
            };
            let codes = by_resource.get(name).unwrap_or(&overall);
            audit::record(|| with_outcome(self.entry.clone(), codes.clone()).on(resource));
        }
    }

    /// Ends a request that did not reach its handler.
    pub fn refuse(mut self, error: ErrorCode) {
        self.entry = with_outcome(self.entry.clone(), BTreeSet::from([error.code()]));
    }
}

/// A front end deletes the records that it has delivered.
fn is_delivery_cleanup(cx: &NodeCx, request: &dyn Any) -> bool {
    let Some(request) = request.downcast_ref::<DeleteRecordsRequest>() else { return false };
    let is_firehose = request.topics.iter().all(|topic| topic.name.starts_with(FIREHOSE_TOPIC_PREFIX));
    is_firehose && cx.is_front_end()
}

/// Only coordinators number their attempts. An operator's tool does not.
fn is_coordinator_marker(cx: &NodeCx, request: &dyn Any) -> bool {
    let Some(request) = request.downcast_ref::<WriteTxnMarkersRequest>() else { return false };
    let is_numbered = request.markers.iter().all(|marker| !marker.attempt.leaderships.is_empty());
    is_numbered && cx.is_on_node_listener() && cx.allows_cluster_wide(Operation::ClusterAction)
}

fn with_outcome(entry: Entry, mut codes: BTreeSet<i16>) -> Entry {
    let has_success = codes.remove(&ErrorCode::None.code());
    let outcome = if codes.is_empty() {
        Outcome::Success
    } else if has_success {
        Outcome::Partial
    } else if codes.contains(&ErrorCode::RequestTimedOut.code()) {
        Outcome::Unknown
    } else {
        Outcome::Failure
    };

    // Error messages can quote values, so only the codes are written.
    let names: Vec<String> =
        codes.into_iter().filter_map(ErrorCode::from_code).map(|code| format!("{code:?}")).collect();
    Entry { outcome, reason: (!names.is_empty()).then(|| names.join(", ")), ..entry }
}

impl Drop for Change {
    fn drop(&mut self) {
        for resource in self.resources.drain(..) {
            audit::record(|| self.entry.clone().on(resource));
        }
    }
}
