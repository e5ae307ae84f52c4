//! The client side of the TLS handshake, and remedies for its errors.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{AlertDescription, CertificateError, ClientConfig, Error};

use crate::error::ConnectError;

/// Performs the handshake. `host` is a DNS name or an IP address; an IPv6 address may have brackets.
///
/// # Errors
/// `Tls` if either side rejects the other, `Io` if the connection is lost.
pub async fn secure<S>(config: &Arc<ClientConfig>, host: &str, stream: S) -> Result<TlsStream<S>, ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']').to_owned());
    let name = name.map_err(|_| ConnectError::Tls(format!("{host} is not a valid TLS server name")))?;
    TlsConnector::from(config.clone()).connect(name, stream).await.map_err(|error| match error.kind() {
        // rustls reports its own errors as `InvalidData`.
        io::ErrorKind::InvalidData => ConnectError::Tls(explain(&error)),
        _ => ConnectError::Io(error),
    })
}

/// Formats a handshake error, followed by the setting that is likely to fix it.
pub fn explain(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner.and_then(remedy) {
        Some(remedy) => format!("{error}; {remedy}"),
        None => error.to_string(),
    }
}

fn remedy(error: &Error) -> Option<&'static str> {
    Some(match error {
        Error::NoCertificatesPresented => {
            "ssl.client.auth=required: configure a client certificate with ssl.keystore.location"
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "add the issuing CA to the local ssl.truststore.location"
        }
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "renew the peer's certificate"
        }
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "issue the peer's certificate for this host name, or leave ssl.endpoint.identification.algorithm empty",
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a client certificate: set ssl.keystore.location to a file with a certificate and its key"
        }
        Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::BadCertificate | AlertDescription::CertificateUnknown,
        ) => {
            "the peer rejected the certificate: its trust store must contain the CA, and a broker's certificate must match its host name"
        }
        Error::InvalidMessage(_) => {
            "the peer does not speak TLS on this port; listener.security.protocol.map must match on both sides"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_errors_name_the_setting() {
        let message = |error: Error| explain(&io::Error::new(io::ErrorKind::InvalidData, error));
        assert!(message(Error::NoCertificatesPresented).contains("ssl.keystore.location"));
        assert!(
            message(Error::InvalidCertificate(CertificateError::UnknownIssuer)).contains("ssl.truststore.location")
        );
        assert!(!message(Error::DecryptError).contains(';'));
        assert_eq!(explain(&io::Error::other("x")), "x");
    }
}
