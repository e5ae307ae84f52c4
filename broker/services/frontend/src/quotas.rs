//! Charges calls to the client quotas of their user. HTTP clients have no client id, and know no throttle time, so a
//! call is refused while its quota is in debt.

use std::sync::Arc;
use std::time::Duration;

use millrace_security::Principal;
use millrace_security::quota::{Meter, MeterCache, Meters, Quotas};

/// The quotas that the broker's Kafka port uses too, and their monotonic clock.
#[derive(Clone)]
pub struct ClientQuotas {
    pub quotas: Arc<Quotas>,
    pub now_ms: fn() -> i64,
}

/// Nothing was charged.
#[derive(Debug, thiserror::Error)]
#[error("User {user} exceeds its quota {quota}={rate}; retry in {wait_ms} ms.")]
pub struct QuotaExceeded {
    user: String,
    quota: &'static str,
    rate: f64,
    wait_ms: u64,
}

impl ClientQuotas {
    /// Charges the bytes of a request to `producer_byte_rate`.
    ///
    /// # Errors
    /// That quota or `consumer_byte_rate` is in debt.
    pub fn admit_request(&self, principal: &Principal, bytes: usize) -> Result<(), QuotaExceeded> {
        let quotas = UserQuotas::new(Some(self.clone()), principal);
        quotas.admit(Quota::Bytes(Traffic::Consume), 0)?;
        if bytes == 0 { Ok(()) } else { quotas.admit(Quota::Bytes(Traffic::Produce), bytes) }
    }

    /// Charges the bytes of its response to `consumer_byte_rate`.
    pub fn charge_response(&self, principal: &Principal, bytes: usize) {
        UserQuotas::new(Some(self.clone()), principal).add(Quota::Bytes(Traffic::Consume), bytes as f64);
    }
}

/// Which byte rate quota an operation counts against.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    None,
    Produce,
    Consume,
}

#[derive(Clone, Copy)]
pub enum Quota {
    Bytes(Traffic),
    /// In percent of a second.
    RequestTime,
    Partitions,
}

impl Quota {
    fn meter(self, meters: &Meters) -> Option<(&Meter, &'static str)> {
        match self {
            Quota::Bytes(Traffic::None) => None,
            Quota::Bytes(Traffic::Produce) => Some((meters.produced()?, "producer_byte_rate")),
            Quota::Bytes(Traffic::Consume) => Some((meters.consumed()?, "consumer_byte_rate")),
            Quota::RequestTime => Some((meters.request_time()?, "request_percentage")),
            Quota::Partitions => Some((meters.mutations()?, "controller_mutation_rate")),
        }
    }
}

/// The quotas of one user. A change of them applies to a running call too.
pub struct UserQuotas {
    source: Option<ClientQuotas>,
    user: String,
    cache: MeterCache,
}

impl UserQuotas {
    /// Without a `source`, nothing is limited.
    pub fn new(source: Option<ClientQuotas>, principal: &Principal) -> UserQuotas {
        UserQuotas { source, user: principal.name().to_owned(), cache: MeterCache::default() }
    }

    pub fn for_user(&self, principal: &Principal) -> UserQuotas {
        UserQuotas::new(self.source.clone(), principal)
    }

    fn meters(&self) -> Option<(Arc<Meters>, i64)> {
        let ClientQuotas { quotas, now_ms } = self.source.as_ref()?;
        Some((quotas.meters(&self.cache, &self.user, "", now_ms)?, now_ms()))
    }

    /// Charges `units`, unless the quota is in debt.
    pub fn admit(&self, quota: Quota, units: usize) -> Result<(), QuotaExceeded> {
        let Some((meters, now_ms)) = self.meters() else { return Ok(()) };
        let Some((meter, name)) = quota.meter(&meters) else { return Ok(()) };

        let taken = meter.take_unless_exhausted(units as f64, now_ms);
        taken.map_err(|wait_ms| QuotaExceeded { user: self.user.clone(), quota: name, rate: meter.rate(), wait_ms })
    }

    /// Charges `units`, and returns how long the quota is in debt.
    pub fn add(&self, quota: Quota, units: f64) -> Duration {
        let Some((meters, now_ms)) = self.meters() else { return Duration::ZERO };
        let Some((meter, _)) = quota.meter(&meters) else { return Duration::ZERO };

        Duration::from_millis(meter.take(units, now_ms))
    }
}
