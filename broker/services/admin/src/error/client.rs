//! Maps client errors to messages and remedies.

use millrace_client::{Error as ClientError, HandshakeError, UnreachableCause};
use millrace_metadata::ErrorCode;
use millrace_security::sasl::Mechanism;

use super::{Error, Exit};
use crate::text::some;

/// The remedy for TLS errors that do not name a setting.
const CERTIFICATES: &str =
    "Check ssl.truststore.location (the CAs this client trusts) and ssl.keystore.location (its own certificate)";

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Error {
        match error {
            ClientError::Unreachable { servers, broker_id, cause } => Error::Unreachable {
                servers: broker_id.map(|id| format!("{servers} (broker {id})")).unwrap_or(servers),
                io_kind: cause.io_kind(),
                reason: match cause {
                    UnreachableCause::NoAddress => "no address given".to_owned(),
                    UnreachableCause::NotKafka => "the server does not speak the Kafka protocol".to_owned(),
                    UnreachableCause::Transport(error) => error.to_string(),
                },
            },
            ClientError::Handshake { server, cause, tls, mechanism } => {
                let exit = match cause {
                    HandshakeError::Sasl { code, .. } if code == ErrorCode::SaslAuthenticationFailed.code() => {
                        Exit::NotPermitted
                    }
                    _ => Exit::Unreachable,
                };
                let (why, remedy) = handshake(cause, tls, mechanism);
                let remedy = format!("{remedy}. Settings come from the --command-config file or from a context.");
                Error::Handshake { server, why, remedy, exit }
            }
            ClientError::Request(error) => Error::Call(error),
            ClientError::Indeterminate(error) => Error::Unknown(error),
            ClientError::Api { resource, code, message } => Error::Refused { subject: resource, code, message },
            ClientError::MissingEntry(entry) => Error::failed(format!("the response contains no {entry}"), ""),
            ClientError::InvalidMessage(message) => Error::failed(message, ""),
            ClientError::CorruptBatch(why) => Error::failed(
                format!("failed to decode a record batch: {why}"),
                "The broker's storage or the network may be corrupting data. Inspect the log on disk \
                     with kafka-dump-log.",
            ),
            ClientError::UnknownPartition { topic, partition } => Error::failed(
                format!("topic {topic} has no partition {partition}"),
                "Run `millrace topic describe` to see the partitions.",
            ),
            ClientError::NoLeader { topic, partitions } => {
                let names = some(partitions.iter().map(|partition| format!("{topic}-{partition}")));
                Error::failed(format!("no leader: partition {names}"), "Run `millrace doctor` to find the cause.")
            }
            ClientError::FetchTimeout { topic, partition, cause } => {
                let why = match *cause {
                    ClientError::NoLeader { .. } => {
                        "it has no leader, or has had too few in-sync replicas since its election".to_owned()
                    }
                    ClientError::Api { code: ErrorCode::KafkaStorageError, .. } => {
                        "its leader cannot read its disk or the bucket".to_owned()
                    }
                    ClientError::Api { message, .. } => message,
                    cause => Error::from(cause).what(),
                };
                let what = format!("partition {topic}-{partition} cannot be read: {why}");
                Error::failed(what, "Run `millrace doctor` to find the cause.")
            }
            ClientError::InconsistentAssignor { group, assignor } => Error::failed(
                format!("group {group} does not use the {assignor} assignor"),
                format!(
                    "Use a separate group, or also enable partition.assignment.strategy={assignor} on \
                         its members."
                ),
            ),
        }
    }
}

/// The message and likely remedy for a failed handshake.
fn handshake(cause: HandshakeError, tls: bool, mechanism: Option<Mechanism>) -> (String, String) {
    let plain = if tls { "SSL" } else { "PLAINTEXT" };
    match cause {
        HandshakeError::TlsRequired => {
            let protocol = if mechanism.is_some() { "SASL_SSL" } else { "SSL" };
            let remedy = format!(
                "The listener probably uses TLS: set security.protocol={protocol} and \
                     ssl.truststore.location. If it is a controller listener, use a broker port"
            );
            ("the broker does not respond without TLS".into(), remedy)
        }
        HandshakeError::SaslRequired => (
            "the broker closed the connection at the first request that requires authentication".into(),
            format!(
                "The listener probably uses SASL: set security.protocol=SASL_{plain}, sasl.mechanism and \
                 sasl.jaas.config"
            ),
        ),
        HandshakeError::ClosedDuringTls => (
            "the broker closed the connection during the TLS handshake".into(),
            "The listener probably does not use TLS: use a TLS port, or set \
                 security.protocol=PLAINTEXT or SASL_PLAINTEXT"
                .into(),
        ),
        HandshakeError::ClosedAfterTls => (
            "the broker closed the connection after the TLS handshake".into(),
            "It probably requires a trusted client certificate: set ssl.keystore.location to a file \
                 with the certificate and its key"
                .into(),
        ),
        HandshakeError::Tls(why) => (format!("TLS failed: {why}"), CERTIFICATES.into()),
        HandshakeError::TlsAlert(why) => (why, CERTIFICATES.into()),
        HandshakeError::Protocol(why) => (why, "Check that this is the port of a Kafka listener".into()),
        HandshakeError::Sasl { code, message } => {
            let remedy = match ErrorCode::from_code(code) {
                Some(ErrorCode::SaslAuthenticationFailed) if mechanism == Some(Mechanism::OauthBearer) => {
                    "Get another token for sasl.oauthbearer.token.endpoint.url".into()
                }
                Some(ErrorCode::SaslAuthenticationFailed) => {
                    "Correct the user and the password in sasl.jaas.config or sasl.password".into()
                }
                Some(ErrorCode::UnsupportedSaslMechanism) => {
                    "Set sasl.mechanism to one that the listener enables".into()
                }
                Some(ErrorCode::IllegalSaslState) => {
                    format!("The listener does not use SASL: set security.protocol={plain}, or use another port")
                }
                _ => "Check the broker's log".into(),
            };

            (format!("authentication failed: {message}"), remedy)
        }
    }
}
