//! One connection to one broker: TLS, log-in, and a first request that shows whether the broker talks to us at all. What
//! goes wrong until then is nearly always a setting.

use std::io;
use std::time::{Duration, Instant};

use millrace_connect::{ConnectError, explain, log_in, secure};
use millrace_metadata::ErrorCode;
use millrace_security::sasl::Mechanism;
use millrace_security::tls::Glance;
use millrace_wire::kp::messages::MetadataRequest;
use millrace_wire::{Client, ClientError};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::settings::Way;
use crate::frame::{Error, Exit};

/// Which settings decide about certificates, where the error does not name them already.
const CERTIFICATES: &str =
    "ssl.truststore.location is what this client trusts, and ssl.keystore.location what it shows";

/// Pause before a broker that seems to be none for this client is tried once more.
const SECOND_ATTEMPT: Duration = Duration::from_millis(200);

/// What connections have in common.
#[derive(Clone)]
pub struct Plan {
    pub way: Way,
    pub client_id: String,
    /// Longest wait for a connection and for each answer.
    pub timeout: Duration,
    /// Longest time that a record is tried to be written.
    pub delivery: Duration,
}

impl Plan {
    /// The same with another limit.
    #[must_use]
    pub fn with(&self, timeout: Duration) -> Plan {
        Plan { timeout, ..self.clone() }
    }
}

/// A connection that brokers may ask to log in again (KIP-368).
pub struct Connection {
    client: Client,
    address: String,
    renew_at: Option<Instant>,
    /// When the broker's certificate runs out, in seconds since 1970.
    certificate_ends: Option<i64>,
}

impl Connection {
    /// Connects to `host:port`.
    ///
    /// # Errors
    /// `Unreachable`, or `Unfit` with the setting that is likely to help.
    pub async fn open(address: &str, plan: &Plan) -> Result<Connection, Error> {
        match Self::attempt(address, plan).await {
            // One that is stopping closes its connections as one does that clients do not fit: the next attempt tells them apart.
            Err(Error::Unfit { exit: Exit::Unreachable, .. }) => {
                sleep(SECOND_ATTEMPT).await;
                Self::attempt(address, plan).await
            }
            opened => opened,
        }
    }

    async fn attempt(address: &str, plan: &Plan) -> Result<Connection, Error> {
        let unreachable = |reason: String| Error::Unreachable { servers: address.to_owned(), reason };
        let late = || unreachable(format!("no answer within {:?}", plan.timeout));
        let stream = timeout(plan.timeout, TcpStream::connect(address)).await.map_err(|_| late())?;
        let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
        let stream = stream.map_err(|error| unreachable(error.to_string()))?;
        let mut certificate_ends = None;
        let client = match &plan.way.tls {
            None => Client::over(stream),
            Some(tls) => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                let secured = timeout(plan.timeout, secure(tls, host, stream)).await.map_err(|_| late())?;
                let secured = secured.map_err(|error| without_tls(address, error))?;
                let shown = secured.get_ref().1.peer_certificates().and_then(|chain| chain.first());
                certificate_ends = shown.and_then(|shown| ends(shown));
                Client::over(secured)
            }
        };
        let client = client.with_client_id(&plan.client_id).with_timeout(plan.timeout);
        let mut connection = Connection { client, address: address.to_owned(), renew_at: None, certificate_ends };
        connection.log_in(plan).await?;
        connection.greet(plan).await?;
        Ok(connection)
    }

    /// When the broker's certificate runs out, in seconds since 1970; none without TLS.
    pub fn certificate_ends(&self) -> Option<i64> {
        self.certificate_ends
    }

    /// Whether an answer is still to come for which nobody waits.
    pub fn is_abandoned(&self) -> bool {
        self.client.is_abandoned()
    }

    /// Logs in again if it is time to, and hands out the client.
    pub async fn ready(&mut self, plan: &Plan) -> Result<&mut Client, Error> {
        if self.renew_at.is_some_and(|at| Instant::now() >= at) {
            self.log_in(plan).await?;
        }
        Ok(&mut self.client)
    }

    async fn log_in(&mut self, plan: &Plan) -> Result<(), Error> {
        let Some(login) = &plan.way.login else { return Ok(()) };
        let done = timeout(plan.timeout, log_in(self.client.line(), &plan.client_id, login)).await;
        let lifetime = done.map_err(|_| ClientError::Timeout(plan.timeout))?;
        let lifetime = lifetime.map_err(|error| refused(&self.address, &plan.way, error))?;
        self.renew_at = lifetime.map(|lifetime| Instant::now() + lifetime);
        Ok(())
    }

    /// A listener with TLS answers nothing that it understands; one where clients log in, only ApiVersions.
    async fn greet(&mut self, plan: &Plan) -> Result<(), Error> {
        let (address, way) = (&self.address, &plan.way);
        self.client.version_of::<MetadataRequest>().await.map_err(|error| first_failure(address, way, error))?;
        let nothing = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
        match self.client.negotiate(&nothing).await {
            Err(ClientError::Io(error)) if way.login.is_none() && is_lost(&error) => {
                let protocol = if way.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
                let why = "the broker closed the connection at the first request that is not for everybody";
                let remedy = format!(
                    "Clients probably log in there: set security.protocol={protocol}, sasl.mechanism and sasl.jaas.config"
                );
                Err(unfit(address, why, remedy))
            }
            answer => answer.map(|_| ()).map_err(Error::from),
        }
    }
}

/// When the certificate runs out that somebody shows at `host:port`, in seconds since 1970, whoever signed it. The
/// connection ends with the handshake.
pub async fn certificate_shown(address: &str, stream: TcpStream, limit: Duration) -> Option<i64> {
    let (glance, tls) = Glance::new().ok()?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    // It may have been shown before the handshake failed for want of one of this side's.
    drop(timeout(limit, secure(&tls, host, stream)).await);
    glance.certificate().and_then(ends)
}

/// When a certificate runs out, in seconds since 1970.
fn ends(certificate: &[u8]) -> Option<i64> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

fn unfit(server: &str, why: impl ToString, remedy: impl Into<String>) -> Error {
    let remedy: String = remedy.into();
    let remedy = format!("{remedy}. Settings are read from the file of --command-config, or from a context.");
    Error::Unfit { server: server.to_owned(), why: why.to_string(), remedy, exit: Exit::Unreachable }
}

fn is_lost(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe
            | io::ErrorKind::ConnectionAborted
    )
}

/// The handshake came to nothing.
fn without_tls(address: &str, error: ConnectError) -> Error {
    match error {
        ConnectError::Io(_) => unfit(
            address,
            "the broker closed the connection during the TLS handshake",
            "The listener probably has no TLS: use the port of one that has, or set security.protocol=PLAINTEXT or SASL_PLAINTEXT",
        ),
        error => unfit(address, error, CERTIFICATES),
    }
}

/// The first answer on a connection did not come.
fn first_failure(address: &str, way: &Way, error: ClientError) -> Error {
    match error {
        ClientError::SpeaksTls => speaks_tls(address, way),
        ClientError::Io(error) if way.tls.is_none() && is_lost(&error) => speaks_tls(address, way),
        // With TLS 1.3 the broker judges a certificate when the client believes to be through.
        ClientError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            unfit(address, explain(&error), CERTIFICATES)
        }
        ClientError::Io(error) if is_lost(&error) => unfit(
            address,
            "the broker closed the connection after the TLS handshake",
            "It probably wants a certificate that it trusts: set ssl.keystore.location to a file with one and its key",
        ),
        ClientError::Protocol(_) => Error::Unreachable {
            servers: address.to_owned(),
            reason: "what answers there does not speak Kafka's protocol".to_owned(),
        },
        error => error.into(),
    }
}

fn speaks_tls(address: &str, way: &Way) -> Error {
    let protocol = if way.login.is_some() { "SASL_SSL" } else { "SSL" };
    let why = "the broker does not answer without TLS";
    let remedy = format!(
        "The listener probably has TLS: set security.protocol={protocol} and ssl.truststore.location. Or it is that of controllers: use a broker's port"
    );
    unfit(address, why, remedy)
}

/// The log-in came to nothing.
fn refused(address: &str, way: &Way, error: ConnectError) -> Error {
    match error {
        ConnectError::SpeaksTls => speaks_tls(address, way),
        ConnectError::Io(error) => first_failure(address, way, error.into()),
        ConnectError::Login { code, text } => {
            let remedy = match ErrorCode::from_code(code) {
                Some(ErrorCode::SaslAuthenticationFailed)
                    if way.login.as_ref().is_some_and(|(mechanism, _)| *mechanism == Mechanism::OauthBearer) =>
                {
                    "Get another token for sasl.oauthbearer.token.endpoint.url".to_owned()
                }
                Some(ErrorCode::SaslAuthenticationFailed) => {
                    "Correct the user and the password in sasl.jaas.config".to_owned()
                }
                Some(ErrorCode::UnsupportedSaslMechanism) => {
                    "Set sasl.mechanism to one that the listener has".to_owned()
                }
                Some(ErrorCode::IllegalSaslState) => {
                    let protocol = if way.tls.is_some() { "SSL" } else { "PLAINTEXT" };
                    format!("Nobody logs in there: set security.protocol={protocol}, or use another port")
                }
                _ => "Look into the log of the broker".to_owned(),
            };
            match unfit(address, format!("cannot log in: {text}"), remedy) {
                Error::Unfit { server, why, remedy, .. } if code == ErrorCode::SaslAuthenticationFailed.code() => {
                    Error::Unfit { server, why, remedy, exit: Exit::NotPermitted }
                }
                error => error,
            }
        }
        error => unfit(address, error, "Is this the port of a Kafka listener?"),
    }
}
