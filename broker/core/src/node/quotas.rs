//! Charges requests to client quotas (`ClientQuotaManager`, `ClientRequestQuotaManager`,
//! `ControllerMutationQuotaManager`). As in KIP-219, the response is sent at once and the connection is muted.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_net::Conn;
use millrace_security::quota::{Meter, Meters};

use crate::clock::Clock;
use crate::{Broker, Node};

/// The quotas that apply to one request.
#[derive(Debug)]
pub struct Charge {
    node: Arc<dyn Node>,
    conn: Arc<Conn>,
    pub meters: Arc<Meters>,
    waived: AtomicBool,
}

impl Charge {
    /// Looks up the quotas of the connection's principal and the client id. `None` if there are none.
    #[inline]
    pub fn of(node: &Arc<impl Node>, conn: &Arc<Conn>, client: Option<&str>) -> Option<Arc<Self>> {
        let client = client.unwrap_or_default();
        let meters = node.quotas().meters(&conn.meters, conn.principal().name(), client, || Clock.monotonic_ms())?;
        let node = node.clone();
        let conn = conn.clone();
        Some(Arc::new(Self { node, conn, meters, waived: AtomicBool::new(false) }))
    }

    /// Charges `units`, and mutes the connection if they exceed the quota.
    pub fn count(&self, meter: Option<&Meter>, units: f64) {
        if let Some(meter) = meter {
            self.mute(meter.take(units, Clock.monotonic_ms()));
        }
    }

    /// Exempts the request from the request time quota.
    pub fn exempt_request_time(&self) {
        self.waived.store(true, Ordering::Relaxed);
    }

    /// Stops reading from the connection for `ms`.
    pub fn mute(&self, ms: u64) {
        if ms > 0 {
            self.node.metrics().count_throttled();
            self.conn.mute.hold(ms);
        }
    }

    /// Charges a Produce request on arrival, so that the next request is not read before the throttle time has passed.
    pub fn produced(&self, bytes: usize) {
        self.count(self.meters.produced(), bytes as f64);
    }

    /// Charges the handler's time. Returns the connection's remaining throttle time in ms.
    pub fn charge_request_time(&self, spent: Duration, api_key: i16) -> i32 {
        /// The request quota is a percentage of each second.
        const PERCENT: f64 = 100.0;
        if !self.waived.load(Ordering::Relaxed) {
            self.count(self.meters.request_time(), spent.as_secs_f64() * PERCENT);
        }
        let ms = i32::try_from(self.conn.mute.left_ms()).unwrap_or(i32::MAX);
        if ms > 0 {
            self.node.metrics().requests.throttled(api_key, ms);
        }
        ms
    }
}

impl Broker {
    /// Charges a new connection to the connection rate quota of `ip` (KIP-612).
    ///
    /// # Errors
    /// The quota is exceeded: close the connection after this delay.
    pub fn count_connection(&self, ip: IpAddr) -> Result<(), Duration> {
        self.security.quotas.connect(ip, || self.clock.monotonic_ms()).map_err(Duration::from_millis)
    }
}
