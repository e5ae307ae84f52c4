//! Compares a tiered replica's lookups with those of the whole committed log.

use millrace_replica::{Isolation, ListedOffset, OffsetQuery, OffsetSpec, Partition};

use crate::invariants::Violation;
use crate::rpc::Rec;

pub const LOOKUPS: &str = "lookups equal those of an untiered log";

/// A replica that evicted records before tiering was turned off and on again has forgotten their epochs.
pub fn check_epochs(replica: &Partition, committed: &[Rec], may_forget: bool) -> Result<(), Violation> {
    for offset in replica.log_start_offset()..replica.high_watermark() {
        let Ok(found) = replica.log().epoch_of(offset) else { break };
        let expected = committed[offset as usize].epoch;
        if found != expected && !(may_forget && found < 0) {
            return Err(Violation::new(LOOKUPS, format!("offset {offset} has epoch {expected}, not {found}")));
        }
    }
    Ok(())
}

/// Looks up `timestamp` and the largest timestamp in a log that is not compacted.
pub async fn check_times(replica: &Partition, committed: &[Rec], timestamp: i64) -> Result<(), Violation> {
    let offsets = replica.log_start_offset()..replica.high_watermark();
    let retained = || offsets.clone().map(|offset| (offset, committed[offset as usize]));
    let mut queries = vec![(OffsetSpec::Timestamp(timestamp), timestamp)];
    if replica.log_end_offset() == offsets.end {
        queries.extend(retained().map(|(_, rec)| rec.timestamp).max().map(|max| (OffsetSpec::MaxTimestamp, max)));
    }

    for (spec, target) in queries {
        let query =
            OffsetQuery { spec, isolation: Isolation::ReadUncommitted, current_leader_epoch: -1, any_replica: false };
        let Ok(found) = replica.list_offset(query).await else { continue };

        let first = retained().find(|(_, rec)| rec.timestamp >= target);
        let expected =
            first.map(|(offset, rec)| ListedOffset { timestamp: rec.timestamp, offset, leader_epoch: rec.epoch });
        if found != expected {
            return Err(Violation::new(LOOKUPS, format!("{spec:?} in {offsets:?} gives {found:?}, not {expected:?}")));
        }
    }
    Ok(())
}
