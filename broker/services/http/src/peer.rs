//! The client of one request, and whether it keeps up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use millrace_security::Principal;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A peer is slow once it is [`GRACE`] behind this rate.
const MIN_BYTES_PER_SECOND: f64 = 128.0 * 1024.0;
const GRACE: Duration = Duration::from_secs(3);

/// What the requests of one connection share.
#[derive(Debug, Default)]
pub(crate) struct Connection {
    /// Closes the connection at once.
    pub abort: CancellationToken,
    /// Closes it after the requests in flight.
    pub close: CancellationToken,
    /// The user of the latest authenticated request.
    principal: Mutex<Option<Principal>>,
}

impl Connection {
    pub fn is_authenticated(&self) -> bool {
        self.principal.lock().is_some()
    }
}

#[derive(Debug, Clone)]
pub struct Peer {
    pub address: SocketAddr,
    pub is_tls: bool,
    /// The port that the client connected to.
    pub local_port: Option<u16>,
    pub pace: Pace,
}

impl Peer {
    /// A peer without a socket.
    pub fn new(address: SocketAddr, is_tls: bool) -> Peer {
        Peer { address, is_tls, local_port: None, pace: Pace::default() }
    }

    /// Records the request's user. Returns whether it differs from that of the connection's previous request.
    pub fn authenticate(&self, principal: &Principal) -> bool {
        let mut known = self.pace.connection.principal.lock();
        let is_new = known.as_ref() != Some(principal);
        if is_new {
            *known = Some(principal.clone());
        }
        is_new
    }

    /// Whom to charge before a request is authenticated. Strangers at the same address cannot use up the share of
    /// connections that have authenticated before.
    pub fn account(&self) -> Arc<str> {
        match &*self.pace.connection.principal.lock() {
            Some(principal) => format!("{} {principal}", self.address.ip()).into(),
            None => self.address.ip().to_string().into(),
        }
    }

    /// Closes the connection after this response, unless one of its requests was authenticated.
    pub fn close_unless_authenticated(&self) {
        let connection = &self.pace.connection;
        if !connection.is_authenticated() {
            connection.close.cancel();
        }
    }
}

/// Follows the transfer of one request and its response. The default is never slow.
#[derive(Debug, Clone, Default)]
pub struct Pace {
    pub(crate) connection: Arc<Connection>,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Debug, Default)]
struct Progress {
    /// When the peer becomes slow. `None` while the server is not waiting for it.
    deadline: Option<Instant>,
    is_throttled: bool,
}

impl Pace {
    pub(crate) fn new(connection: Arc<Connection>) -> Pace {
        Pace { connection, progress: Arc::default() }
    }

    /// Records that `bytes` were transferred, and that the server waits for the peer.
    pub fn advance(&self, bytes: usize) {
        let now = Instant::now();
        let earned = Duration::from_secs_f64(bytes as f64 / MIN_BYTES_PER_SECOND);

        let deadline = &mut self.progress.lock().deadline;
        let extended = deadline.map_or(now + GRACE, |deadline| deadline.max(now) + earned);
        *deadline = Some(extended.min(now + GRACE));
    }

    /// Records that the peer waits for the server.
    pub fn pause(&self) {
        let mut progress = self.progress.lock();
        if !progress.is_throttled {
            progress.deadline = None;
        }
    }

    /// Waits because of the peer's quota. The time counts against the peer, whose response may hold memory meanwhile.
    pub async fn throttle(&self, duration: Duration) {
        self.progress.lock().is_throttled = true;
        tokio::time::sleep(duration).await;
        self.progress.lock().is_throttled = false;
    }

    pub(crate) fn abort_if_slow(&self, now: Instant) {
        if self.progress.lock().deadline.is_some_and(|deadline| deadline < now) {
            self.connection.abort.cancel();
        }
    }
}
