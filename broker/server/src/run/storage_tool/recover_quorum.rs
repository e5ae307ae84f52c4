//! The storage side of `millrace storage recover-quorum`.

use std::error::Error;
use std::io::Write;
use std::path::Path;

use millrace_admin::storage_tool::QuorumReport;
use millrace_controller::{QuorumRecovery, RecoveryError};
use millrace_core::storage::layout::METADATA;

use super::rebuild::keep_owner;

/// Reports what a recovery would do, and does it if `commit` is set.
pub fn run(dir: &Path, commit: bool, out: &mut impl Write) -> Result<(), Box<dyn Error>> {
    let log = dir.join(METADATA);
    let report = recover(&log, commit);

    // Opening RocksDB creates files, whatever follows.
    if log.exists() {
        keep_owner(dir, &log)?;
    }
    Ok(writeln!(out, "{}", serde_json::to_string(&report?)?)?)
}

fn recover(log: &Path, commit: bool) -> Result<QuorumReport, RecoveryError> {
    let recovery = QuorumRecovery::open(log)?;
    let report = QuorumReport {
        survivor: recovery.survivor(),
        term: recovery.image().term,
        index: recovery.image().index,
        lost_voters: recovery.lost_voters().to_vec(),
        partitions_at_risk: recovery.partitions_at_risk(),
    };

    if commit {
        recovery.commit()?;
    }
    Ok(report)
}
