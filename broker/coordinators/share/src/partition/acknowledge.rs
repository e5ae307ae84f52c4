//! Applies a consumer's acknowledgements to one partition: all of them or none.

use millrace_metadata::{ApiError, ErrorCode};

use super::SharePartition;
use super::delivery::{Delivery, Owner, Phase};
use crate::range_map::{MAX_OFFSET, Span};
use crate::rules::Rules;

/// The acknowledge types. A gap is an offset for which the consumer found no record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// Offsets with one acknowledge type for all of them, or with one for each.
pub type AcknowledgementBatch = Span<Vec<i8>>;

impl AcknowledgementBatch {
    /// Checks the form of one partition's batches. `may_renew` is the request's `IsRenewAck` (KIP-1222).
    ///
    /// # Errors
    /// `INVALID_REQUEST`
    pub fn validate(batches: &[AcknowledgementBatch], may_renew: bool) -> Result<(), ErrorCode> {
        let is_sorted = batches.windows(2).all(|pair| pair[0].last < pair[1].first);
        if is_sorted && batches.iter().all(|batch| is_valid(batch, may_renew)) {
            Ok(())
        } else {
            Err(ErrorCode::InvalidRequest)
        }
    }

    /// Whether the batch changes nothing that is stored.
    pub fn only_renews(&self) -> bool {
        self.value.iter().all(|kind| *kind == RENEW)
    }

    /// The ranges that have one type each.
    fn runs(&self) -> impl Iterator<Item = Span<i8>> {
        let mut next = self.first;
        self.value.chunk_by(|a, b| a == b).map(move |run| {
            let first = next;
            next += run.len() as i64;
            Span { first, last: if self.value.len() == 1 { self.last } else { next - 1 }, value: run[0] }
        })
    }
}

fn is_valid(batch: &AcknowledgementBatch, may_renew: bool) -> bool {
    let types = GAP..=if may_renew { RENEW } else { REJECT };
    (0..=batch.last).contains(&batch.first)
        && batch.last <= MAX_OFFSET
        && [1, batch.count()].contains(&(batch.value.len() as i64))
        && batch.value.iter().all(|kind| types.contains(kind))
}

impl SharePartition {
    /// Applies batches that passed [`AcknowledgementBatch::validate`]. Offsets below the start offset are ignored. The
    /// response must wait until [`version`](Self::version) is durable.
    ///
    /// # Errors
    /// `owner` does not hold the lock of some record. Nothing has changed.
    pub fn acknowledge(
        &mut self,
        owner: Owner,
        batches: &[AcknowledgementBatch],
        rules: &Rules,
        now_ms: i64,
    ) -> Result<(), ApiError> {
        let mut edits = Vec::new();
        for run in batches.iter().flat_map(AcknowledgementBatch::runs) {
            for piece in self.records.pieces(run.first.max(self.start_offset), run.last) {
                let held = self.held_by(owner, piece)?;
                edits.push(piece.with(match run.value {
                    ACCEPT => held.end(Phase::Acknowledged),
                    RELEASE => held.released(rules),
                    REJECT => held.failed(true, rules),
                    RENEW if rules.may_renew => held.locked(owner, rules, now_ms),
                    RENEW => return Err(invalid_state("The group has share.renew.acknowledge.enable=false.")),
                    _ => held.end(Phase::Archived),
                }));
            }
        }

        self.apply(&edits);
        Ok(())
    }

    fn held_by(&self, owner: Owner, piece: Span<Option<Delivery>>) -> Result<Delivery, ApiError> {
        match piece.value {
            Some(delivery) if delivery.lock().is_some_and(|(holder, _)| holder == owner) => Ok(delivery),
            None if self.records.spans().last().is_some_and(|last| last.last < piece.first) => {
                Err(ApiError::new(ErrorCode::InvalidRequest, format!("Offset {} has not been delivered.", piece.first)))
            }
            _ => Err(invalid_state(format!(
                "This member does not hold the lock of offset {}; it may have expired.",
                piece.first
            ))),
        }
    }
}

fn invalid_state(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRecordState, why)
}
