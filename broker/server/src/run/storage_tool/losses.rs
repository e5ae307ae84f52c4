//! Reads every batch of a log, and determines what a repair loses and recovers.

use std::ops::RangeInclusive;

use millrace_admin::storage_tool::DamagedRange;
use millrace_log::salvage::{Outcomes, TxnRepairs, TxnSalvage};
use millrace_store::{OfflineStore, PlogId, RetentionClass, Salvaged, StoreError, StoredLog};

const MISSING: &str = "no file has a readable copy";
const UNKNOWN_OUTCOME: &str = "their transaction may have been aborted by a lost marker";
const STALE_KEYS: &str =
    "; the topic is compacted, so keys that these records changed or deleted may have older values";

#[derive(Default)]
pub struct Losses {
    pub readable_bytes: u64,
    pub lost: Vec<DamagedRange>,
    /// Batches that a broker cannot read, but a repair keeps.
    pub recoverable: Vec<DamagedRange>,
    /// Batches that a repair keeps with one byte changed, which can be wrong.
    pub corrected: Vec<DamagedRange>,
    pub transactions: TxnRepairs,
}

impl Losses {
    pub fn of(store: &OfflineStore, id: PlogId, log: &StoredLog) -> Result<Losses, StoreError> {
        let outcomes = Outcomes::load(store, id).ok().filter(|_| store.has_whole_index());
        let mut transactions = TxnSalvage::new(outcomes.unwrap_or_default());
        let mut losses = Losses::default();
        // A gap from this offset on is a loss.
        let mut expected = log.start.max(store.listed_until(id));
        let mut may_be_cleaned = false;

        for batch in &log.batches {
            let meta = batch.meta;
            if expected < meta.base_offset {
                add(&mut losses.lost, expected..=meta.base_offset - 1, MISSING);
                if !may_be_cleaned {
                    transactions.add_lost_offsets(expected..meta.base_offset);
                }
            }
            expected = expected.max(meta.last_offset + 1);
            // Without the index, the cleaner's gaps look like losses. They never hold the marker of a retained batch.
            may_be_cleaned = batch.is_rewritten() && !store.has_whole_index();

            let offsets = meta.base_offset.max(log.start)..=meta.last_offset;
            let bytes = match store.salvage(id, batch)? {
                Salvaged::Intact(bytes) => bytes,
                Salvaged::Recovered { bytes, damage } => {
                    add(&mut losses.recoverable, offsets, &damage.to_string());
                    bytes
                }
                Salvaged::Corrected { bytes, damage } => {
                    add(&mut losses.corrected, offsets, &damage.to_string());
                    bytes
                }
                Salvaged::Lost { remains, damage } => {
                    add(&mut losses.lost, offsets, &damage.to_string());
                    transactions.add_lost_batch(meta, &remains);
                    continue;
                }
            };
            losses.readable_bytes += bytes.len() as u64;
            transactions.add_batch(&bytes);
        }

        if expected < log.end {
            add(&mut losses.lost, expected..=log.end - 1, MISSING);
        }
        if expected < log.end || !store.has_whole_journal() {
            transactions.add_lost_offsets(expected..i64::MAX);
        }

        losses.transactions = transactions.finish();
        let mut dropped = Vec::new();
        for (first, last) in &losses.transactions.dropped {
            add(&mut dropped, *first..=*last, UNKNOWN_OUTCOME);
        }
        losses.lost.extend(dropped);
        losses.lost.sort_by_key(|range| range.first_offset);

        if log.class == RetentionClass::Compact {
            for range in losses.lost.iter_mut() {
                range.cause.push_str(STALE_KEYS);
            }
        }
        Ok(losses)
    }
}

/// Extends the last range if `offsets` continue it.
fn add(ranges: &mut Vec<DamagedRange>, offsets: RangeInclusive<i64>, cause: &str) {
    let (first_offset, last_offset) = offsets.into_inner();
    match ranges.last_mut() {
        Some(last) if last.last_offset + 1 == first_offset => last.last_offset = last_offset,
        _ => ranges.push(DamagedRange { first_offset, last_offset, cause: cause.to_owned() }),
    }
}
