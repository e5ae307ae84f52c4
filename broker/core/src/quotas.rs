//! Requests counted against client quotas (`ClientQuotaManager`, `ClientRequestQuotaManager`,
//! `ControllerMutationQuotaManager`; KIP-219). Answers leave at once; it is the connection that waits.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_net::Conn;
use millrace_security::quota::{Meter, Meters};

use crate::Broker;

/// What one request is counted against. There is none for clients without quotas.
#[derive(Debug)]
pub struct Charge {
    broker: Arc<Broker>,
    conn: Arc<Conn>,
    pub meters: Arc<Meters>,
    waived: AtomicBool,
}

impl Charge {
    /// What holds for a client that calls itself `client`.
    #[inline]
    pub fn of(broker: &Arc<Broker>, conn: &Arc<Conn>, client: Option<&str>) -> Option<Arc<Self>> {
        let client = client.unwrap_or_default();
        let now_ms = || broker.clock.steady_ms();
        let meters = broker.quotas.meters(&conn.meters, conn.principal().name(), client, now_ms)?;
        let (broker, conn) = (broker.clone(), conn.clone());
        Some(Arc::new(Self { broker, conn, meters, waived: AtomicBool::new(false) }))
    }

    /// Counts `units`; the connection waits for what is too much.
    pub fn count(&self, meter: Option<&Meter>, units: f64) {
        if let Some(meter) = meter {
            self.hold(meter.take(units, self.broker.clock.steady_ms()));
        }
    }

    /// Exempts the request from the request time quota.
    pub fn waive(&self) {
        self.waived.store(true, Ordering::Relaxed);
    }

    /// Stops reading from the connection for `ms`.
    pub fn hold(&self, ms: u64) {
        if ms > 0 {
            self.broker.metrics.count_throttled();
            self.conn.mute.hold(ms);
        }
    }

    /// Counts the bytes of a Produce request. That is done when it arrives, so that the next one is not read before
    /// this one is paid for.
    pub fn produced(&self, bytes: usize) {
        self.count(self.meters.produced(), bytes as f64);
    }

    /// Counts the time that a handler took, and returns how long the connection is not read from now on, in ms.
    pub fn settle(&self, spent: Duration, api_key: i16) -> i32 {
        /// Of a second, in the unit of the quota.
        const PERCENT: f64 = 100.0;
        if !self.waived.load(Ordering::Relaxed) {
            self.count(self.meters.request_time(), spent.as_secs_f64() * PERCENT);
        }
        let ms = i32::try_from(self.conn.mute.left_ms()).unwrap_or(i32::MAX);
        if ms > 0 {
            self.broker.metrics.requests.throttled(api_key, ms);
        }
        ms
    }
}

impl Broker {
    /// Counts a new connection from the address (KIP-612).
    ///
    /// # Errors
    /// How long it is to be left waiting before it is closed.
    pub fn count_connection(&self, ip: IpAddr) -> Result<(), Duration> {
        self.quotas.connect(ip, || self.clock.steady_ms()).map_err(Duration::from_millis)
    }
}
