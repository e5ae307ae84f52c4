//! Applies the fetch and controller mutation quotas on behalf of a handler.

use millrace_core::clock::Clock;
use millrace_metadata::error::{ApiError, ErrorCode};

use crate::Cx;

impl<N: ?Sized> Cx<N> {
    /// Exempts a request that comes from a broker.
    pub fn exempt_from_quotas(&self) {
        if let Some(charge) = &self.charge {
            charge.exempt_request_time();
        }
    }

    /// Whether the handler's time counts against a quota.
    pub(crate) fn has_request_quota(&self) -> bool {
        self.charge.as_ref().is_some_and(|charge| charge.meters.request_time().is_some())
    }

    /// Whether the client has exhausted its fetch quota and gets no records. If so, its connection is throttled.
    pub fn is_fetch_throttled(&self) -> bool {
        let Some(charge) = &self.charge else { return false };
        let Some(meter) = charge.meters.consumed() else { return false };
        let wait_ms = meter.wait_ms(Clock.monotonic_ms());
        charge.mute(wait_ms);
        wait_ms > 0
    }

    /// Caps the record bytes of one response at one second of quota, which keeps throttle times short.
    pub fn cap_fetch_bytes(&self, bytes: usize) -> usize {
        let meter = self.charge.as_ref().and_then(|charge| charge.meters.consumed());
        meter.map_or(bytes, |meter| bytes.min(meter.rate() as usize))
    }

    /// Records fetched bytes. Any excess throttles the next fetch.
    pub fn record_fetch_bytes(&self, bytes: usize) {
        if let Some(meter) = self.charge.as_ref().and_then(|charge| charge.meters.consumed()) {
            meter.take(bytes as f64, Clock.monotonic_ms());
        }
    }

    /// Records created or deleted partitions. Any excess throttles the client.
    pub fn record_mutations(&self, partitions: usize) {
        if let Some(charge) = &self.charge {
            charge.count(charge.meters.mutations(), partitions as f64);
        }
    }

    /// Records partitions about to be created or deleted (KIP-599).
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the quota is exhausted and the request version is at least `strict_version`.
    /// Older clients are only throttled.
    pub fn try_record_mutations(&self, partitions: usize, strict_version: i16) -> Result<(), ApiError> {
        let Some(charge) = &self.charge else { return Ok(()) };
        let Some(meter) = charge.meters.mutations() else { return Ok(()) };
        if self.version() < strict_version {
            self.record_mutations(partitions);
            return Ok(());
        }
        meter.take_unless_exhausted(partitions as f64, Clock.monotonic_ms()).map_err(|wait_ms| {
            charge.mute(wait_ms);
            ErrorCode::ThrottlingQuotaExceeded.into()
        })
    }
}
