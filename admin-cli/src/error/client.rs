//! The message and the remedy for each error of the client.

use millrace_client::{Error as ClientError, HandshakeError, UnreachableCause};
use millrace_metadata::ErrorCode;
use millrace_security::sasl::Mechanism;

use super::{Error, Exit};
use crate::text::some;

/// Which settings decide about certificates, where the error does not name them already.
const CERTIFICATES: &str =
    "ssl.truststore.location is what this client trusts, and ssl.keystore.location what it shows";

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Error {
        match error {
            ClientError::Unreachable { servers, broker_id, cause } => Error::Unreachable {
                servers: broker_id.map(|id| format!("{servers} (broker {id})")).unwrap_or(servers),
                reason: match cause {
                    UnreachableCause::NoAddress => "no address given".to_owned(),
                    UnreachableCause::NotKafka => "what answers there does not speak Kafka's protocol".to_owned(),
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
                let remedy =
                    format!("{remedy}. Settings are read from the file of --command-config, or from a context.");
                Error::Unfit { server, why, remedy, exit }
            }
            ClientError::Request(error) => Error::Call(error),
            ClientError::Indeterminate(error) => Error::Unknown(error),
            ClientError::Api { resource, code, message } => {
                let subject = if resource == "ACLs" { "access rules".to_owned() } else { resource };
                Error::Refused { subject, code, message }
            }
            ClientError::MissingEntry(entry) => Error::failed(format!("the answer names no {entry}"), ""),
            ClientError::InvalidMessage(message) => Error::failed(message, ""),
            ClientError::CorruptBatch(why) => Error::failed(
                format!("a record batch cannot be read: {why}"),
                "The broker's storage or the network may be broken; kafka-dump-log reads what is on its disk.",
            ),
            ClientError::UnknownPartition { topic, partition } => Error::failed(
                format!("topic {topic} has no partition {partition}"),
                "`millrace topic describe` shows those that there are.",
            ),
            ClientError::NoLeader { topic, partitions } => {
                let names = some(partitions.iter().map(|partition| format!("{topic}-{partition}")));
                Error::failed(format!("no leader: partition {names}"), "`millrace doctor` says why.")
            }
            ClientError::FetchTimeout { topic, partition, cause } => {
                let why = match *cause {
                    ClientError::NoLeader { .. } => "it has no leader".to_owned(),
                    ClientError::Api { message, .. } => message,
                    cause => Error::from(cause).what(),
                };
                let what = format!("partition {topic}-{partition} cannot be read: {why}");
                Error::failed(what, "`millrace doctor` says what helps.")
            }
            ClientError::InconsistentAssignor { group, assignor } => Error::failed(
                format!("group {group} divides its partitions in another way than {assignor}"),
                format!(
                    "Read with a group of your own, or let its members have partition.assignment.strategy={assignor} as well."
                ),
            ),
        }
    }
}

/// What happened, and the setting that is likely to help.
fn handshake(cause: HandshakeError, tls: bool, mechanism: Option<Mechanism>) -> (String, String) {
    let plain = if tls { "SSL" } else { "PLAINTEXT" };
    match cause {
        HandshakeError::TlsRequired => {
            let protocol = if mechanism.is_some() { "SASL_SSL" } else { "SSL" };
            let remedy = format!(
                "The listener probably has TLS: set security.protocol={protocol} and ssl.truststore.location. Or it is that of controllers: use a broker's port"
            );
            ("the broker does not answer without TLS".into(), remedy)
        }
        HandshakeError::SaslRequired => (
            "the broker closed the connection at the first request that is not for everybody".into(),
            format!("Clients probably log in there: set security.protocol=SASL_{plain}, sasl.mechanism and sasl.jaas.config"),
        ),
        HandshakeError::ClosedDuringTls => (
            "the broker closed the connection during the TLS handshake".into(),
            "The listener probably has no TLS: use the port of one that has, or set security.protocol=PLAINTEXT or SASL_PLAINTEXT".into(),
        ),
        HandshakeError::ClosedAfterTls => (
            "the broker closed the connection after the TLS handshake".into(),
            "It probably wants a certificate that it trusts: set ssl.keystore.location to a file with one and its key".into(),
        ),
        HandshakeError::Tls(why) => (format!("no TLS: {why}"), CERTIFICATES.into()),
        HandshakeError::TlsAlert(why) => (why, CERTIFICATES.into()),
        HandshakeError::Protocol(why) => (why, "Is this the port of a Kafka listener?".into()),
        HandshakeError::Sasl { code, message } => {
            let remedy = match ErrorCode::from_code(code) {
                Some(ErrorCode::SaslAuthenticationFailed) if mechanism == Some(Mechanism::OauthBearer) => {
                    "Get another token for sasl.oauthbearer.token.endpoint.url".into()
                }
                Some(ErrorCode::SaslAuthenticationFailed) => "Correct the user and the password in sasl.jaas.config".into(),
                Some(ErrorCode::UnsupportedSaslMechanism) => "Set sasl.mechanism to one that the listener has".into(),
                Some(ErrorCode::IllegalSaslState) => {
                    format!("Nobody logs in there: set security.protocol={plain}, or use another port")
                }
                _ => "Look into the log of the broker".into(),
            };
            (format!("cannot log in: {message}"), remedy)
        }
    }
}
