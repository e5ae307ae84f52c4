//! SASL authentication, as a whole or request by request.

use std::io::Read;
use std::time::Duration;

use anyhow::Context;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use millrace_security::sasl::{Credentials, Login, LoginStep, Mechanism, Secret, random_text};

use super::Conn;

impl Conn {
    /// Returns the error code and the number of mechanisms in the response.
    pub fn sasl_handshake(&mut self, version: i16, mechanism: &str) -> anyhow::Result<(i16, usize)> {
        let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
        let response = self.request(version, &request)?;
        Ok((response.error_code, response.mechanisms.len()))
    }

    pub fn sasl_authenticate(&mut self, token: &[u8]) -> anyhow::Result<SaslAuthenticateResponse> {
        self.request(2, &SaslAuthenticateRequest::default().with_auth_bytes(token.to_vec().into()))
    }

    /// Authenticates with SASL/PLAIN.
    pub fn log_in(mut self, user: &str, password: &str) -> anyhow::Result<Conn> {
        self.log_in_by("PLAIN", user, password)?;
        Ok(self)
    }

    /// Authenticates with a password-based mechanism. SCRAM takes milliseconds of CPU.
    pub fn log_in_by(&mut self, mechanism: &str, user: &str, password: &str) -> anyhow::Result<()> {
        let (error, _) = self.sasl_handshake(1, mechanism)?;
        anyhow::ensure!(error == 0, "{mechanism}: error {error}");
        let credentials = Credentials { user: user.to_owned(), password: Secret::new(password) };
        let known = Mechanism::from_name(mechanism).with_context(|| format!("unknown mechanism {mechanism}"))?;
        let mut login = Login::new(known, credentials, random_text(rand::random()));
        let mut challenge = Vec::new();
        while let LoginStep::Send(token) = login.step(&challenge)? {
            let response = self.sasl_authenticate(&token)?;
            anyhow::ensure!(response.error_code == 0, "{user}: error {}", response.error_code);
            challenge = response.auth_bytes.to_vec();
        }
        Ok(())
    }

    /// Whether the broker closes the connection promptly, after sending at most `max_bytes` more bytes.
    pub fn closes_after(&self, max_bytes: usize) -> bool {
        // Below the 30 s after which the broker closes any unauthenticated connection.
        const SOON: Duration = Duration::from_secs(25);
        let mut rest = Vec::new();
        let set = self.stream().set_read_timeout(Some(SOON));
        let ended = self.stream().take(max_bytes as u64 + 1).read_to_end(&mut rest);
        let reset = |error: &std::io::Error| error.kind() == std::io::ErrorKind::ConnectionReset;
        set.is_ok() && rest.len() <= max_bytes && ended.as_ref().map_or_else(reset, |_| true)
    }
}
