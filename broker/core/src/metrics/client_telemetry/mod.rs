//! Client telemetry (KIP-714; `ClientMetricsManager.java`): keeps the latest metrics that each client has pushed.

mod payload;
mod subscriptions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_metadata::{ErrorCode, Image};
use millrace_records::DecodeError;
use millrace_records::compression::decompress;
use parking_lot::Mutex;

pub use payload::{OWN_LABELS, Samples};
use subscriptions::Subscriptions;
pub use subscriptions::{Selectors, Subscription};

/// The codec ids in order of preference: zstd, lz4, gzip, snappy.
pub const CODECS: [i8; 4] = [4, 3, 1, 2];
/// Limits on the memory of one client's metrics, and of all clients'.
const MAX_CLIENT_BYTES: usize = 1 << 20;
const MAX_TOTAL_BYTES: usize = 32 << 20;
/// What a client takes besides its labels and metrics.
const CLIENT_BYTES: usize = 512;
/// A client is forgotten after three missed pushes, but not before this.
const MIN_LIFETIME: Duration = Duration::from_secs(60);

/// The values of [`OWN_LABELS`]. With the principal in the key, a client cannot replace another user's metrics.
pub type ClientKey = [String; OWN_LABELS.len()];

#[derive(Debug)]
pub struct Push {
    pub subscription_id: i32,
    /// The client's last push.
    pub terminating: bool,
    pub codec: i8,
    pub payload: Bytes,
}

#[derive(Debug, Default)]
pub struct ClientTelemetry {
    subscriptions: Mutex<Subscriptions>,
    clients: Mutex<Clients>,
    /// Data points that exceeded a limit.
    pub dropped: AtomicU64,
}

#[derive(Debug, Default)]
struct Clients {
    by_key: BTreeMap<ClientKey, Client>,
    bytes: usize,
    expired_at: Option<Instant>,
}

#[derive(Debug)]
struct Client {
    subscription_id: i32,
    /// `None` after a terminating push.
    next_push: Option<Instant>,
    expires: Instant,
    samples: Arc<Samples>,
    bytes: usize,
}

impl ClientTelemetry {
    /// Keeps no state of the client.
    pub fn subscription(&self, image: &Image, client: &Selectors) -> Subscription {
        self.subscriptions.lock().of(image, client)
    }

    /// Replaces the client's metrics. `max_bytes` limits the payload before and after decompression.
    ///
    /// # Errors
    /// The error code of the PushTelemetry response.
    pub fn push(
        &self,
        key: ClientKey,
        of: &Subscription,
        push: Push,
        max_bytes: usize,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        let subscription_id = of.id();
        match self.clients.lock().by_key.get(&key).filter(|known| now < known.expires) {
            Some(Client { next_push: None, .. }) => return Err(ErrorCode::InvalidRequest),
            Some(known)
                if known.subscription_id == subscription_id && known.next_push > Some(now) && !push.terminating =>
            {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            _ => {}
        }

        if push.subscription_id != subscription_id {
            return Err(ErrorCode::UnknownSubscriptionId);
        } else if push.codec != 0 && !CODECS.contains(&push.codec) {
            return Err(ErrorCode::UnsupportedCompressionType);
        } else if push.payload.len() > max_bytes {
            return Err(ErrorCode::TelemetryTooLarge);
        } else if of.metrics.is_empty() {
            return Ok(());
        }

        let codec = if push.payload.is_empty() { 0 } else { push.codec as u8 };
        let payload = decompress(codec, &push.payload, max_bytes as u64).map_err(|error| match error {
            DecodeError::LimitExceeded => ErrorCode::TelemetryTooLarge,
            _ => ErrorCode::InvalidRecord,
        })?;
        let samples = payload::read(payload.into(), |name| of.requests(name), MAX_CLIENT_BYTES);
        let samples = Arc::new(samples.map_err(|_| ErrorCode::InvalidRecord)?);

        let client = Client {
            subscription_id,
            // Clients time their pushes with another clock.
            next_push: if push.terminating { None } else { Some(now + of.interval() / 2) },
            expires: now + if push.terminating { MIN_LIFETIME } else { MIN_LIFETIME.max(3 * of.interval()) },
            bytes: CLIENT_BYTES + key.iter().map(String::len).sum::<usize>() + samples.bytes,
            samples: samples.clone(),
        };

        let refused = if self.clients.lock().replace(key, client, now) { 0 } else { samples.values.len() };
        self.dropped.fetch_add(samples.dropped + refused as u64, Ordering::Relaxed);
        Ok(())
    }

    /// The latest metrics of each client.
    pub fn latest(&self, now: Instant) -> Vec<(ClientKey, Arc<Samples>)> {
        let mut clients = self.clients.lock();
        clients.expire(now);
        clients.by_key.iter().map(|(key, client)| (key.clone(), client.samples.clone())).collect()
    }
}

impl Clients {
    /// Returns whether the client fits.
    fn replace(&mut self, key: ClientKey, client: Client, now: Instant) -> bool {
        self.expire(now);
        if let Some(old) = self.by_key.remove(&key) {
            self.bytes -= old.bytes;
        }

        let fits = self.bytes + client.bytes <= MAX_TOTAL_BYTES;
        if fits {
            self.bytes += client.bytes;
            self.by_key.insert(key, client);
        }
        fits
    }

    /// Runs at most once a second.
    fn expire(&mut self, now: Instant) {
        if self.expired_at.is_none_or(|at| now >= at + Duration::from_secs(1)) {
            self.by_key.retain(|_, client| now < client.expires);
            self.bytes = self.by_key.values().map(|client| client.bytes).sum();
            self.expired_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_records::Compression;
    use millrace_records::compression::compress;

    use super::*;

    fn all() -> Subscription {
        Subscription { metrics: ["*".to_owned()].into(), interval_ms: 1_000 }
    }

    fn valid() -> Push {
        Push {
            subscription_id: all().id(),
            terminating: false,
            codec: 0,
            payload: payload::tests::gauge("m", &[("a", "b")]),
        }
    }

    #[test]
    fn pushes_are_checked_and_expire() {
        let (telemetry, start) = (ClientTelemetry::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let send = |push, seconds| telemetry.push(ClientKey::default(), &all(), push, 1_000, at(seconds)).err();
        let bomb = compress(Compression::Zstd(3), &[0; 1_001]).unwrap().into();
        assert_eq!(send(Push { subscription_id: 1, ..valid() }, 0), Some(ErrorCode::UnknownSubscriptionId));
        assert_eq!(send(Push { codec: 5, ..valid() }, 0), Some(ErrorCode::UnsupportedCompressionType));
        assert_eq!(send(Push { codec: 4, payload: bomb, ..valid() }, 0), Some(ErrorCode::TelemetryTooLarge));
        assert_eq!(send(Push { codec: 1, ..valid() }, 0), Some(ErrorCode::InvalidRecord));
        assert_eq!([0, 0, 1].map(|at| send(valid(), at)), [None, Some(ErrorCode::ThrottlingQuotaExceeded), None]);
        assert_eq!(send(Push { terminating: true, ..valid() }, 1), None);
        assert_eq!(send(valid(), 5), Some(ErrorCode::InvalidRequest));
        assert_eq!([60, 61].map(|seconds| telemetry.latest(at(seconds)).len()), [1, 0]);
    }

    #[test]
    fn memory_is_bounded() {
        let (telemetry, now) = (ClientTelemetry::default(), Instant::now());
        for n in 0..2_000 {
            telemetry.push(["x".repeat(30_000), n.to_string(), String::new()], &all(), valid(), 1_000, now).unwrap();
        }
        let kept = telemetry.latest(now).len();
        assert!((1_000..MAX_TOTAL_BYTES / 30_000).contains(&kept), "{kept}");
        assert_eq!(telemetry.dropped.load(Ordering::Relaxed), 2_000 - kept as u64);
    }
}
