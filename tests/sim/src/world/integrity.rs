//! Carries the requests of repairs and log reports, as `broker/core/src/storage/integrity` and
//! `broker/core/src/replication/log_reports.rs` do.

use millrace_metadata::replica_logs::LogReport;
use millrace_metadata::{Command, NodeId};
use millrace_replica::{ELECTION_WAIT_MS, FetchSpec, Isolation, ReadError, Reader, RepairFetch};

use super::replication::spec;
use crate::net::Addr;
use crate::node::Phase;
use crate::rpc::{CallId, Purpose, Request, Response};
use crate::world::World;

const TIMEOUT_US: u64 = 1_000_000;
/// The chance that the scrubber does not reach the damage in a round.
const SCRUBBER_LAGS: f64 = 0.8;

impl World {
    pub fn monitor_storage(&mut self, id: NodeId) {
        let now_ms = self.now_ms();
        let scrubs = !self.befalls(SCRUBBER_LAGS);
        let Some(process) = self.node(id).process.as_mut().filter(|process| process.attempts.is_empty()) else {
            return;
        };
        let replicas = &process.manager;
        for dir in replicas.dirs().iter().filter(|_| scrubs) {
            dir.files().unwrap().scrub((0, 0), u64::MAX).unwrap();
        }

        process.repairs.update(replicas, now_ms);
        process.stale_leaders.update(replicas, now_ms);
        process.withdrawn = process.repairs.withdrawn();
        process.withdrawn.extend(process.stale_leaders.withdrawn(replicas));
        process.attempts = process.repairs.due(replicas, now_ms);

        if let Some(election) = process.stale_leaders.election(replicas) {
            self.notify_controller(id, election);
        }
        self.continue_repairs(id);
    }

    fn continue_repairs(&mut self, id: NodeId) {
        let now_ms = self.now_ms();
        let Some(process) = &mut self.node(id).process else { return };
        while let Some(attempt) = process.attempts.pop_if(|attempt| attempt.next_fetch().is_none()) {
            process.repairs.finish(&process.manager, &attempt, now_ms);
        }

        if let Some(fetch) = process.attempts.last().and_then(|attempt| attempt.next_fetch()) {
            self.call((Addr::Node(id), Addr::Node(fetch.source)), Request::Repair(fetch), Purpose::Repair, TIMEOUT_US);
        }
        self.touch(id);
    }

    pub fn serve_repair(&mut self, id: NodeId, call: CallId, fetch: RepairFetch) {
        let replica = self.node(id).replica(fetch.key);
        let to_end = FetchSpec { isolation: Isolation::LogEnd, ..spec(fetch.offset, Reader::ConsumerAnywhere) };
        let records = match replica.map(|replica| replica.read_blocking(to_end)) {
            Some(Ok(data)) => Some(data.batches.concat()),
            Some(Err(ReadError::OutOfRange { .. } | ReadError::Storage(_))) => Some(Vec::new()),
            Some(Err(_)) | None => None,
        };

        let bytes = records.as_ref().map(Vec::len);
        self.trace.record(self.now, format_args!("broker {id}: {fetch:?}: {bytes:?} bytes"));
        self.respond(call, Response::Copies(records.map(Into::into)));
    }

    pub fn on_repair_response(&mut self, id: NodeId, response: Option<Response>) {
        let Some(attempt) = self.node(id).process.as_mut().and_then(|process| process.attempts.last_mut()) else {
            return;
        };
        match response {
            Some(Response::Copies(Some(records))) => drop(attempt.fetched(records)),
            _ => attempt.failed(),
        }
        self.continue_repairs(id);
    }

    pub fn report_log_ends(&mut self, id: NodeId) {
        // A faster clock shortens the wait.
        let now_ms = self.now_ms() * (ELECTION_WAIT_MS / self.plan.election_wait_ms);
        let wall_ms = self.now_ms();
        let Some(process) = &mut self.node(id).process else { return };

        let mut reports = process.elections.due(&process.manager, now_ms);
        reports.extend(process.manager.local_start_reports(wall_ms));
        self.report_logs(id, reports);
    }

    pub fn report_logs(&mut self, id: NodeId, reports: Vec<LogReport>) {
        if let Some(Phase::Registered(broker_epoch)) = self.node(id).process.as_ref().map(|process| process.phase)
            && !reports.is_empty()
        {
            self.notify_controller(id, Command::ReportLogs { broker: id, broker_epoch, reports });
        }
    }
}
