//! Applies client quotas to the AWS APIs: a call in debt gets its service's error, and a stream of data is slowed down.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use millrace_frontend::quotas::{ClientQuotas, Quota, UserQuotas};
use millrace_http::Pace;
use millrace_security::Principal;

use crate::error::Error;
use crate::row::Traffic;

/// Applies `consumer_byte_rate` to media that another port serves.
pub fn throttle_media(
    quotas: ClientQuotas,
    principal: &Principal,
    pace: Pace,
    media: BoxStream<'static, Result<Bytes, Error>>,
) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
    let charge = Charge::new(Some(quotas), "kinesisvideo", principal);
    charge.admit(Quota::Bytes(Traffic::Consume), 0)?;
    Ok(charge.throttle(Traffic::Consume, pace, media))
}

/// The quotas of one call.
pub(crate) struct Charge {
    service: &'static str,
    quotas: UserQuotas,
}

impl Charge {
    pub fn new(source: Option<ClientQuotas>, service: &'static str, principal: &Principal) -> Arc<Charge> {
        Arc::new(Charge { service, quotas: UserQuotas::new(source, principal) })
    }

    /// The same quotas, for another user.
    pub fn for_user(&self, principal: &Principal) -> Arc<Charge> {
        Arc::new(Charge { service: self.service, quotas: self.quotas.for_user(principal) })
    }

    /// See [`UserQuotas::admit`].
    pub fn admit(&self, quota: Quota, units: usize) -> Result<(), Error> {
        self.quotas.admit(quota, units).map_err(|exceeded| Error::throttled(self.service, exceeded.to_string()))
    }

    /// See [`UserQuotas::add`].
    pub fn add(&self, quota: Quota, units: f64) -> Duration {
        self.quotas.add(quota, units)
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
