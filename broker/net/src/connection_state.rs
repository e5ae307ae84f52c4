//! What is known about one client connection.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use millrace_security::quota::Remembered;
use millrace_security::sasl::Session;
use millrace_security::{Allowed, Principal};
use millrace_wire::Frame;
use parking_lot::Mutex;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::sequence_gaps::Gaps;
use crate::throttle::Mute;

/// One client connection, as handlers see it.
#[derive(Debug)]
pub struct Conn {
    /// Number of the connection since the broker started.
    pub id: u64,
    /// Name of the listener that accepted it.
    pub listener: Arc<str>,
    /// The address that the client reached us at.
    pub local_addr: SocketAddr,
    /// The client's address.
    pub peer_addr: SocketAddr,
    /// What the client is counted against.
    pub meters: Remembered,
    /// What the client was allowed lately.
    pub allowed: Allowed,
    /// Until when the client is not heard.
    pub mute: Mute,
    /// What is missing of what its idempotent producer sent.
    pub gaps: Gaps,
    /// Who the client is, once that is known. It never becomes somebody else (KIP-368).
    principal: OnceLock<Principal>,
    /// The client's own certificate, if it showed one.
    certificate: Option<CertificateDer<'static>>,
    /// Which node of the cluster the client has shown to be.
    node: OnceLock<i32>,
    /// The name by which the client reached us, if TLS told it.
    server_name: OnceLock<String>,
    software: OnceLock<Software>,
    held: AtomicBool,
    parting: AtomicBool,
    /// On listeners where clients log in.
    login: Option<Mutex<Session>>,
}

/// Keeps later requests of a connection from being started, until it is dropped.
#[derive(Debug)]
pub struct Hold(Arc<Conn>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.held.store(false, Ordering::Release);
    }
}

/// What a client said about itself in ApiVersions (KIP-511).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Software {
    /// Name of the client library.
    pub name: String,
    /// Its version.
    pub version: String,
}

impl Software {
    /// Whether it is librdkafka or one of those that stand on it, as far as their names tell.
    pub fn is_librdkafka(&self) -> bool {
        let known =
            |name: &str| name.contains("rdkafka") || name.starts_with("confluent-kafka") || name == "ClickHouse";
        known(&self.name) || self.version.contains("rdkafka")
    }
}

impl Conn {
    /// A connection whose listener asks for no authentication.
    pub fn plaintext(id: u64, listener: Arc<str>, local_addr: SocketAddr, peer_addr: SocketAddr) -> Self {
        let conn = Self::unknown(id, listener, local_addr, peer_addr);
        conn.authenticated(Principal::anonymous());
        conn
    }

    /// A connection whose client has yet to say who it is.
    pub fn unknown(id: u64, listener: Arc<str>, local_addr: SocketAddr, peer_addr: SocketAddr) -> Self {
        Self {
            id,
            listener,
            local_addr,
            peer_addr,
            meters: Remembered::default(),
            allowed: Allowed::default(),
            mute: Mute::default(),
            gaps: Gaps::default(),
            principal: OnceLock::new(),
            certificate: None,
            node: OnceLock::new(),
            server_name: OnceLock::new(),
            software: OnceLock::new(),
            held: AtomicBool::new(false),
            parting: AtomicBool::new(false),
            login: None,
        }
    }

    /// With the SASL session in which the client says who it is.
    #[must_use]
    pub fn with_login(self, session: Session) -> Self {
        Self { login: Some(Mutex::new(session)), ..self }
    }

    /// With the certificate that the client showed.
    #[must_use]
    pub fn with_certificate(self, certificate: Option<CertificateDer<'static>>) -> Self {
        Self { certificate, ..self }
    }

    /// Whether the client is this node, which `check` finds out from its certificate; once it did, it is not asked again.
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
        // Where nothing can be proven a client may be one node after another; the first one is remembered.
        let _ = self.node.set(node);
        Ok(())
    }

    /// Whether the client is a node of the cluster that fetches as one.
    #[inline]
    pub fn follows(&self) -> bool {
        self.node.get().is_some()
    }

    /// The SASL session, where clients have one. The lock is for moments: nothing waits under it.
    #[inline]
    pub fn login(&self) -> Option<&Mutex<Session>> {
        self.login.as_ref()
    }

    /// The client has shown that it is `principal`. False if it was somebody else before, which it stays.
    pub fn authenticated(&self, principal: Principal) -> bool {
        *self.principal.get_or_init(|| principal.clone()) == principal
    }

    /// Who the client is; `User:ANONYMOUS` as long as it has not said.
    #[inline]
    pub fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// Remembers the name that the client asked for in its TLS handshake.
    pub fn set_server_name(&self, name: &str) {
        let _ = self.server_name.set(name.to_owned());
    }

    /// The name that the client asked for in its TLS handshake. Addresses, and in Java names without a dot, are not told.
    pub fn server_name(&self) -> Option<&str> {
        self.server_name.get().map(String::as_str)
    }

    /// For a handler that has not done yet what must happen in the order of the requests. To be called before it returns
    /// its future, which then drops the hold.
    #[inline]
    pub fn hold(self: &Arc<Self>) -> Hold {
        self.held.store(true, Ordering::Release);
        Hold(self.clone())
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.load(Ordering::Acquire)
    }

    /// What the client wants is elsewhere: the connection is closed as soon as nothing is under way, which makes the client
    /// look for all leaders at once.
    pub fn part(&self) {
        self.parting.store(true, Ordering::Release);
    }

    pub(super) fn is_parting(&self) -> bool {
        self.parting.load(Ordering::Acquire)
    }

    /// Whether the client may use APIs that need authentication.
    #[inline]
    pub fn is_authenticated(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Remembers the client's software; the first word counts.
    pub fn set_software(&self, software: Software) {
        let _ = self.software.set(software);
    }

    /// The client's software, if it told.
    pub fn software(&self) -> Option<&Software> {
        self.software.get()
    }
}

/// What becomes of a request, ready for the socket.
#[derive(Debug)]
pub enum Outcome {
    /// Write this.
    Send(Frame),
    /// Write this, and close the connection.
    Last(Frame, String),
    /// Nothing is to be written.
    Silent,
    /// Close the connection once earlier answers are out.
    Close(String),
    /// The handler panicked: close the connection.
    Panicked,
}
