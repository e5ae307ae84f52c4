//! Per-connection state that handlers share.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use millrace_security::audit::{self, Entry, Event};
use millrace_security::quota::MeterCache;
use millrace_security::sasl::Session;
use millrace_security::{AclCache, Principal};
use millrace_wire::Frame;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::sequence_gaps::SequenceGaps;
use crate::throttle::Mute;

/// One client connection, as handlers see it.
#[derive(Debug)]
pub struct Conn {
    /// Sequence number since broker start.
    pub id: u64,
    /// When the broker began to serve it.
    pub accepted: Instant,
    /// Name of the listener that accepted it.
    pub listener: Arc<str>,
    /// The broker address that the client connected to.
    pub local_addr: SocketAddr,
    pub peer_addr: SocketAddr,
    /// Cached quota meters of the client.
    pub meters: MeterCache,
    /// Cached authorization results.
    pub allowed: AclCache,
    /// Suspends reads while the client is throttled.
    pub mute: Mute,
    /// Rejected batches that the idempotent producer has not resent yet.
    pub gaps: SequenceGaps,
    /// Set on authentication. Re-authentication cannot change it (KIP-368).
    principal: OnceLock<Principal>,
    /// The client certificate, if one was presented.
    certificate: Option<CertificateDer<'static>>,
    /// The node id that the client has proven.
    node: OnceLock<i32>,
    /// The TLS server name (SNI).
    server_name: OnceLock<String>,
    software: OnceLock<Software>,
    held: AtomicBool,
    redirected: AtomicBool,
    closed_by_peer: AtomicBool,
    accepts_deferred: AtomicBool,
    /// Set on SASL listeners.
    sasl: Option<Mutex<Session>>,
}

/// Delays later requests of the connection until dropped.
#[derive(Debug)]
pub struct Hold(Arc<Conn>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.held.store(false, Ordering::Release);
    }
}

/// Client software, as reported in ApiVersions (KIP-511).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Software {
    pub name: String,
    pub version: String,
}

impl Software {
    /// Guesses from the name and version whether the client is based on librdkafka.
    pub fn is_librdkafka(&self) -> bool {
        let known =
            |name: &str| name.contains("rdkafka") || name.starts_with("confluent-kafka") || name == "ClickHouse";
        known(&self.name) || self.version.contains("rdkafka")
    }
}

impl Conn {
    /// A connection on a listener without authentication.
    pub fn plaintext(id: u64, listener: Arc<str>, local_addr: SocketAddr, peer_addr: SocketAddr) -> Self {
        let conn = Self::unauthenticated(id, listener, local_addr, peer_addr);
        conn.set_principal(Principal::anonymous());
        conn
    }

    /// A connection that has not authenticated yet.
    pub fn unauthenticated(id: u64, listener: Arc<str>, local_addr: SocketAddr, peer_addr: SocketAddr) -> Self {
        Self {
            id,
            accepted: Instant::now(),
            listener,
            local_addr,
            peer_addr,
            meters: MeterCache::default(),
            allowed: AclCache::default(),
            mute: Mute::default(),
            gaps: SequenceGaps::default(),
            principal: OnceLock::new(),
            certificate: None,
            node: OnceLock::new(),
            server_name: OnceLock::new(),
            software: OnceLock::new(),
            held: AtomicBool::new(false),
            redirected: AtomicBool::new(false),
            closed_by_peer: AtomicBool::new(false),
            accepts_deferred: AtomicBool::new(false),
            sasl: None,
        }
    }

    /// Whether the client has closed its side while requests were still running.
    pub fn is_closed_by_peer(&self) -> bool {
        self.closed_by_peer.load(Ordering::Relaxed)
    }

    pub(crate) fn set_closed_by_peer(&self) {
        self.closed_by_peer.store(true, Ordering::Relaxed);
    }

    /// Whether responses may have deferred parts. A caller of [`crate::Service::dispatch`] that sends them itself gets none.
    pub fn accepts_deferred(&self) -> bool {
        self.accepts_deferred.load(Ordering::Relaxed)
    }

    pub(crate) fn accept_deferred(&self) {
        self.accepts_deferred.store(true, Ordering::Relaxed);
    }

    /// Attaches the SASL session that authenticates the client.
    #[must_use]
    pub fn with_sasl(self, session: Session) -> Self {
        Self { sasl: Some(Mutex::new(session)), ..self }
    }

    /// Attaches the client certificate, and audits the authentication that it provides.
    #[must_use]
    pub fn with_certificate(self, certificate: Option<CertificateDer<'static>>) -> Self {
        if certificate.is_some() && self.is_authenticated() {
            audit::record(|| self.authentication("TlsHandshake", audit::Outcome::Success).by(self.principal()));
        }
        Self { certificate, ..self }
    }

    /// Verifies that the client is `node` by passing its certificate to `check`. Success is cached.
    ///
    /// # Errors
    /// Those of `check`.
    pub fn is_node<E>(
        &self,
        node: i32,
        check: impl FnOnce(Option<&CertificateDer<'static>>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.node.get() == Some(&node) {
            return Ok(());
        }
        check(self.certificate.as_ref())?;
        // Without certificates, a client can claim several node ids. Only the first is cached.
        let _ = self.node.set(node);
        Ok(())
    }

    /// Whether the client is a follower replica.
    #[inline]
    pub fn is_follower(&self) -> bool {
        self.node.get().is_some()
    }

    /// The session on a SASL listener. Never block or await while holding the lock.
    #[inline]
    pub fn sasl_session(&self) -> Option<&Mutex<Session>> {
        self.sasl.as_ref()
    }

    /// Records the authenticated principal. Returns false, and changes nothing, if a different one is already set.
    pub fn set_principal(&self, principal: Principal) -> bool {
        *self.principal.get_or_init(|| principal.clone()) == principal
    }

    /// The authenticated principal, or `User:ANONYMOUS` before authentication.
    #[inline]
    pub fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// The audit entry for an attempt to authenticate on this connection.
    pub fn authentication(&self, action: &'static str, outcome: audit::Outcome) -> Entry {
        Entry::new(Event::Authentication, action, self.peer_addr.ip(), outcome)
            .on(format!("Listener:{}", self.listener))
    }

    pub fn set_server_name(&self, name: &str) {
        let _ = self.server_name.set(name.to_owned());
    }

    /// The TLS server name (SNI). Clients send none for IP addresses, and Java sends none for names without a dot.
    pub fn server_name(&self) -> Option<&str> {
        self.server_name.get().map(String::as_str)
    }

    /// Delays later requests until the handler has done the work that must happen in request order. The handler calls
    /// this before it returns its future, and the future drops the guard.
    #[inline]
    pub fn hold(self: &Arc<Self>) -> Hold {
        self.held.store(true, Ordering::Release);
        Hold(self.clone())
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.load(Ordering::Acquire)
    }

    /// Closes the connection once it is idle. The disconnect makes the client connect again, and refresh the metadata of
    /// all partitions at once.
    pub fn redirect(&self) {
        self.redirected.store(true, Ordering::Release);
    }

    pub(super) fn is_redirected(&self) -> bool {
        self.redirected.load(Ordering::Acquire)
    }

    /// Whether the client may use APIs that need authentication.
    #[inline]
    pub fn is_authenticated(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Records the client software. Only the first call has an effect.
    pub fn set_software(&self, software: Software) {
        let _ = self.software.set(software);
    }

    pub fn software(&self) -> Option<&Software> {
        self.software.get()
    }
}

/// The result of handling a request.
#[derive(Debug)]
pub enum Outcome {
    /// Send the response.
    Send(Frame),
    /// Send the response, then close the connection.
    Last(Frame, String),
    /// Send no response.
    Silent,
    /// Close the connection after earlier responses are sent.
    Close(String),
    /// The handler panicked: close the connection.
    Panicked,
}
