//! Charges calls to the client quotas of their user. AWS's clients have no client id, and know no throttle time: a call
//! is refused while its quota is in debt, and a stream of data is slowed down.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use millrace_http::Pace;
use millrace_security::Principal;
use millrace_security::quota::{Meter, MeterCache, Meters, Quotas};

use crate::error::Error;
use crate::row::Traffic;

/// The quotas that the broker's Kafka port uses too, and their monotonic clock.
#[derive(Clone)]
pub struct QuotaSource {
    pub quotas: Arc<Quotas>,
    pub now_ms: fn() -> i64,
}

impl QuotaSource {
    /// Charges the bytes of a request to `producer_byte_rate`, for a port that has no AWS API.
    ///
    /// # Errors
    /// That quota or `consumer_byte_rate` is in debt.
    pub fn admit_request(&self, principal: &Principal, bytes: usize) -> Result<(), Error> {
        let charge = Charge::new(Some(self.clone()), "", principal);
        charge.admit(Quota::Bytes(Traffic::Consume), 0)?;
        if bytes == 0 { Ok(()) } else { charge.admit(Quota::Bytes(Traffic::Produce), bytes) }
    }

    /// Charges the bytes of its response to `consumer_byte_rate`.
    pub fn charge_response(&self, principal: &Principal, bytes: usize) {
        Charge::new(Some(self.clone()), "", principal).add(Quota::Bytes(Traffic::Consume), bytes as f64);
    }

    /// Applies `consumer_byte_rate` to media that another port serves.
    pub fn throttle_media(
        self,
        principal: &Principal,
        pace: Pace,
        media: BoxStream<'static, Result<Bytes, Error>>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let charge = Charge::new(Some(self), "kinesisvideo", principal);
        charge.admit(Quota::Bytes(Traffic::Consume), 0)?;
        Ok(charge.throttle(Traffic::Consume, pace, media))
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Quota {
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

/// The quotas of one call. A change of them applies to a running call too.
pub(crate) struct Charge {
    source: Option<QuotaSource>,
    service: &'static str,
    user: String,
    cache: MeterCache,
}

impl Charge {
    pub fn new(source: Option<QuotaSource>, service: &'static str, principal: &Principal) -> Arc<Charge> {
        Arc::new(Charge { source, service, user: principal.name().to_owned(), cache: MeterCache::default() })
    }

    /// The same quotas, for another user.
    pub fn for_user(&self, principal: &Principal) -> Arc<Charge> {
        Charge::new(self.source.clone(), self.service, principal)
    }

    fn meters(&self) -> Option<(Arc<Meters>, i64)> {
        let QuotaSource { quotas, now_ms } = self.source.as_ref()?;
        Some((quotas.meters(&self.cache, &self.user, "", now_ms)?, now_ms()))
    }

    /// Charges `units`, unless the quota is in debt.
    pub fn admit(&self, quota: Quota, units: usize) -> Result<(), Error> {
        let Some((meters, now_ms)) = self.meters() else { return Ok(()) };
        let Some((meter, name)) = quota.meter(&meters) else { return Ok(()) };

        meter.take_unless_exhausted(units as f64, now_ms).map_err(|wait_ms| {
            let why = format!("User {} exceeds its quota {name}={}; retry in {wait_ms} ms.", self.user, meter.rate());
            Error::throttled(self.service, why)
        })
    }

    /// Charges `units`, and returns how long the quota is in debt.
    pub fn add(&self, quota: Quota, units: f64) -> Duration {
        let wait_ms = self.meters().and_then(|(meters, now_ms)| Some(quota.meter(&meters)?.0.take(units, now_ms)));
        Duration::from_millis(wait_ms.unwrap_or(0))
    }

    /// Charges each piece of `data`, and waits out the debt before it polls the next.
    pub fn throttle(
        self: Arc<Self>,
        traffic: Traffic,
        pace: Pace,
        data: impl Stream<Item = Result<Bytes, Error>> + Send + 'static,
    ) -> BoxStream<'static, Result<Bytes, Error>> {
        let quota = Quota::Bytes(traffic);
        let next = move |(charge, pace, mut data): (Arc<Charge>, Pace, BoxStream<'static, Result<Bytes, Error>>)| async move {
            let debt = charge.add(quota, 0.0);
            if !debt.is_zero() {
                pace.throttle(debt).await;
            }

            let Some(piece) = data.try_next().await? else { return Ok(None) };
            charge.add(quota, piece.len() as f64);
            Ok(Some((piece, (charge, pace, data))))
        };
        futures::stream::try_unfold((self, pace, data.boxed()), next).boxed()
    }
}
