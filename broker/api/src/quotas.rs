//! Applies the fetch and controller mutation quotas on behalf of a handler.

use millrace_metadata::error::{ApiError, ErrorCode};

use crate::Cx;

impl Cx {
    /// The request comes from a broker: it is not counted.
    pub fn waive(&self) {
        if let Some(charge) = &self.charge {
            charge.waive();
        }
    }

    /// Whether the client has used up its bytes and gets no records now. Its connection then waits.
    pub fn must_not_consume(&self) -> bool {
        let Some(charge) = &self.charge else { return false };
        let Some(meter) = charge.meters.consumed() else { return false };
        let wait_ms = meter.wait_ms(self.broker.clock.steady_ms());
        charge.hold(wait_ms);
        wait_ms > 0
    }

    /// Most bytes of records that the client gets in one answer: what a second allows it, so that it never waits for
    /// long.
    pub fn consumable(&self, bytes: usize) -> usize {
        let meter = self.charge.as_ref().and_then(|charge| charge.meters.consumed());
        meter.map_or(bytes, |meter| bytes.min(meter.rate() as usize))
    }

    /// Counts the bytes of records that the client gets. The next fetch waits for what is too much.
    pub fn consumed(&self, bytes: usize) {
        if let Some(meter) = self.charge.as_ref().and_then(|charge| charge.meters.consumed()) {
            meter.take(bytes as f64, self.broker.clock.steady_ms());
        }
    }

    /// Counts partitions that are created or deleted. The client waits for what is too much.
    pub fn mutated(&self, partitions: usize) {
        if let Some(charge) = &self.charge {
            charge.count(charge.meters.mutations(), partitions as f64);
        }
    }

    /// Counts partitions that are to be created or deleted (KIP-599).
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the quota is used up and the request has the version `strict` or a later one.
    /// Clients before that are only made to wait.
    pub fn mutate(&self, partitions: usize, strict: i16) -> Result<(), ApiError> {
        let Some(charge) = &self.charge else { return Ok(()) };
        let Some(meter) = charge.meters.mutations() else { return Ok(()) };
        if self.version() < strict {
            self.mutated(partitions);
            return Ok(());
        }
        meter.take_if_open(partitions as f64, self.broker.clock.steady_ms()).map_err(|wait_ms| {
            charge.hold(wait_ms);
            ErrorCode::ThrottlingQuotaExceeded.into()
        })
    }
}
