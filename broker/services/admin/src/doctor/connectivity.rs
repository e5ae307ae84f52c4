//! Checks each broker's advertised address, certificate and other listeners.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::Duration;

use millrace_client::tls::secure;
use millrace_client::{Broker, BrokerClient, Client};
use millrace_metadata::{ErrorCode, ResourceKind};
use millrace_security::tls::CertificateProbe;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::{DescribeConfigsRequest, MetadataRequest};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::brokers::{Cluster, State};
use crate::configs::Values;
use crate::error::Error;
use crate::finding::{Finding, Severity};
use crate::health::Health;
use crate::text::list;
use crate::timestamp::now_ms;

/// The timeout for probing other listeners.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// Days before a certificate expires at which it becomes urgent, and at which it is first reported.
const URGENT_DAYS: i64 = 7;
const SOON_DAYS: i64 = 30;

/// The result of connecting to a broker.
pub struct BrokerProbe {
    pub broker: Broker,
    pub outcome: Result<(), Error>,
    /// The cluster ID reported at the address.
    cluster_id: Option<String>,
    /// Whether a different broker responded at the address.
    other: bool,
    /// Certificate expiry in epoch seconds.
    certificate_expiry: Option<i64>,
    /// `None` if the user may not describe them.
    pub settings: Option<Values>,
    /// Other listeners that are unreachable from here, with the error.
    closed: Vec<(Listener, String)>,
    /// Certificate expiry times of other listeners, with the listener names.
    other_certificates: BTreeMap<i64, Vec<String>>,
}

/// A client listener.
#[derive(Debug, PartialEq, Eq)]
struct Listener {
    name: String,
    address: String,
    has_tls: bool,
}

/// Connects to every live broker at its advertised address.
pub async fn probe_brokers(client: &Client, health: &Health) -> Vec<BrokerProbe> {
    let mut tasks = JoinSet::new();
    for reported in health.cluster.brokers.iter().filter(|broker| broker.state == State::Active) {
        let broker = Broker { id: reported.id, host: reported.host.clone(), port: reported.port };
        // The shared connection fails at once if the broker hangs.
        let is_silent = health.unresponsive.contains_key(&broker.id);
        tasks.spawn(reach(if is_silent { client.broker(&broker) } else { client.dedicated(&broker) }, broker));
    }
    let mut reached = tasks.join_all().await;
    reached.sort_by_key(|reported| reported.broker.id);
    reached
}

async fn reach(client: BrokerClient, broker: Broker) -> BrokerProbe {
    let connection = client.connection().await;
    let certificate_expiry = connection.as_ref().ok().and_then(|connection| ends(connection.peer_certificate()?));
    let outcome = connection.map(drop).map_err(Error::from);
    let mut reached = BrokerProbe {
        broker,
        outcome,
        cluster_id: None,
        other: false,
        certificate_expiry,
        settings: None,
        closed: Vec::new(),
        other_certificates: BTreeMap::new(),
    };
    if reached.outcome.is_err() {
        return reached;
    }

    let nothing = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
    let metadata = client.send(&nothing).await.ok();
    reached.cluster_id = metadata.and_then(|metadata| metadata.cluster_id).map(|id| id.to_string());

    let resource = DescribeConfigsResource::default()
        .with_resource_type(ResourceKind::Broker.code())
        .with_resource_name(StrBytes::from_string(reached.broker.id.to_string()))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.send(&request).await.ok();

    if let Some(result) = response.and_then(|response| response.results.into_iter().next()) {
        // A broker describes only its own settings.
        reached.other = result.error_code == ErrorCode::InvalidRequest.code();
        let value = |value: &StrBytes| value.to_string();
        let settings = result.configs.iter().map(|config| (config.name.to_string(), config.value.as_ref().map(value)));
        reached.settings = (result.error_code == 0).then(|| settings.collect());
    }

    let listeners = reached.settings.as_ref().map(|settings| listeners(settings, &reached.broker));
    let (own, others) = listeners.unwrap_or_default();
    // A connector that handles TLS itself, as the web console's does, hides the certificate.
    if let Some(own) = own.filter(|own| own.has_tls && reached.certificate_expiry.is_none()) {
        reached.certificate_expiry = probe_listener(&own).await.ok().flatten();
    }

    for listener in others {
        match probe_listener(&listener).await {
            Err(why) => reached.closed.push((listener, why.to_string())),
            // Listeners usually share a certificate.
            Ok(Some(end)) if Some(end) != reached.certificate_expiry => {
                reached.other_certificates.entry(end).or_default().push(listener.name);
            }
            Ok(_) => {}
        }
    }

    reached
}

/// The listener in use, and the other client listeners.
fn listeners(settings: &Values, broker: &Broker) -> (Option<Listener>, Vec<Listener>) {
    let text = |name: &str| settings.get(name).and_then(Option::as_deref).filter(|value| !value.is_empty());
    let controllers: Vec<&str> = text("controller.listener.names").unwrap_or_default().split(',').collect();
    let advertised = text("advertised.listeners");
    // Without an advertised address, the broker echoes the one connected to, so only the port identifies the listener.
    let is_ours = |address: &str| match advertised {
        Some(_) => address == broker.address(),
        None => address.ends_with(&format!(":{}", broker.port)),
    };
    let listeners = advertised.or_else(|| text("listeners")).unwrap_or_default();
    let named = listeners.split(',').filter_map(|listener| listener.trim().split_once("://"));
    let elsewhere = named.clone().filter(|(name, address)| {
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        let any = matches!(host, "" | "0.0.0.0" | "[::]");
        !any && !controllers.contains(name) && !is_ours(address)
    });
    let protocols = text("listener.security.protocol.map").unwrap_or_default().split(',');
    let protocols: BTreeMap<&str, &str> = protocols.filter_map(|entry| entry.trim().split_once(':')).collect();
    let listener = |(name, address): (&str, &str)| Listener {
        name: name.to_owned(),
        address: address.to_owned(),
        has_tls: protocols.get(name).unwrap_or(&name).ends_with("SSL"),
    };
    let own = { named }.find(|(_, address)| is_ours(address)).map(|(name, _)| listener((name, &broker.address())));
    (own, elsewhere.map(listener).collect())
}

/// Connects to a listener and returns its certificate's expiry, if it has one, or the connection error.
async fn probe_listener(listener: &Listener) -> io::Result<Option<i64>> {
    let stream = match timeout(PROBE_TIMEOUT, TcpStream::connect(&listener.address)).await {
        Ok(stream) => stream?,
        Err(_) => return Err(io::Error::new(ErrorKind::TimedOut, format!("no response within {PROBE_TIMEOUT:?}"))),
    };
    if listener.has_tls { Ok(peer_certificate_expiry(&listener.address, stream).await) } else { Ok(None) }
}

/// The expiry, in epoch seconds, of the certificate at `host:port`, whoever signed it. Disconnects after the handshake.
async fn peer_certificate_expiry(address: &str, stream: TcpStream) -> Option<i64> {
    let (probe, tls) = CertificateProbe::new().ok()?;
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    // The server may have sent it before the handshake failed for lack of a client certificate.
    drop(timeout(PROBE_TIMEOUT, secure(&tls, host, stream)).await);
    probe.certificate().and_then(ends)
}

/// A certificate's expiry in epoch seconds.
fn ends(certificate: &[u8]) -> Option<i64> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

/// Derives findings from the connection results.
pub fn findings(reached: &[BrokerProbe], cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    for reported in reached {
        let id = reported.broker.id;
        let address = reported.broker.address();
        if let Err(error) = &reported.outcome {
            findings.push(unreachable(id, &address, error));
            continue;
        }

        if reported.other || reported.cluster_id.as_ref().is_some_and(|id| *id != cluster.id) {
            let of = if reported.other { "another broker" } else { "another cluster" };
            findings.push(Finding::new(
                Severity::Problem,
                format!("broker {id} advertises {address}, but {of} responds there"),
                format!("Set advertised.listeners of broker {id} to its own address, and restart it."),
            ));
        }

        let left = |end: i64| end - now_ms() / 1000;
        findings.extend(reported.certificate_expiry.and_then(|end| expiry_finding(&format!("broker {id}"), left(end))));
        findings.extend(reported.other_certificates.iter().filter_map(|(end, listeners)| {
            expiry_finding(&format!("listener {} of broker {id}", list(listeners)), left(*end))
        }));
    }

    findings.extend(closed(reached));
    findings
}

/// Groups brokers with the same listener and error into one note. Many listeners are meant for other networks.
fn closed(reached: &[BrokerProbe]) -> Vec<Finding> {
    let mut of_listener: BTreeMap<(&str, &str), Vec<(i32, &str)>> = BTreeMap::new();
    for reported in reached {
        for (Listener { name, address, .. }, why) in &reported.closed {
            of_listener.entry((name, why)).or_default().push((reported.broker.id, address));
        }
    }

    let note = |((name, why), places): ((&str, &str), Vec<(i32, &str)>)| {
        let (brokers, addresses): (Vec<i32>, Vec<&str>) = places.into_iter().unzip();
        let brokers = list(brokers);
        let addresses = addresses.join(", ");
        Finding::new(
            Severity::Note,
            format!("listener {name} of broker {brokers} cannot be reached from here ({addresses}): {why}"),
            "If clients on this machine need it, fix advertised.listeners or the firewall.",
        )
    };

    of_listener.into_iter().map(note).collect()
}

fn unreachable(id: i32, address: &str, error: &Error) -> Finding {
    if error.is_timeout() {
        let what = format!("broker {id} accepts connections at {address}, but a request failed: {}", error.what());
        let remedy =
            "It hangs, is overloaded, or is starting and waits for the controllers. Check its machine and its log.";
        return Finding::new(Severity::Problem, what, remedy);
    }
    let Error::Unreachable { reason, io_kind, .. } = error else {
        return Finding::new(Severity::Problem, format!("broker {id}: {}", error.what()), error.remedy());
    };

    let what =
        format!("clients cannot connect to broker {id}: it advertises {address}, which fails from here: {reason}");
    let remedy = match io_kind {
        Some(ErrorKind::NotFound) => "Make the host name resolvable on this machine, or set advertised.listeners",
        Some(ErrorKind::ConnectionRefused) => {
            "Start the broker if it is not running. Otherwise, set advertised.listeners"
        }
        _ => {
            "Check the machine, and in its log that the broker has started. If so, open the port in the firewall, or set advertised.listeners"
        }
    };

    let remedy = format!("{remedy} of broker {id} to an address that clients can reach, and restart it.");
    Finding::new(Severity::Problem, what, remedy)
}

fn expiry_finding(of: &str, seconds_left: i64) -> Option<Finding> {
    let days = seconds_left / DAY_SECONDS;
    let severity = match days {
        ..URGENT_DAYS => Severity::Problem,
        URGENT_DAYS..SOON_DAYS => Severity::Warning,
        _ => return None,
    };
    let what = format!("the certificate of {of} expires in {days} day(s); clients cannot connect after that");
    Some(Finding::new(severity, what, "Install a new certificate at the broker's ssl.keystore.location."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn others(settings: &Values, broker: &Broker) -> Vec<Listener> {
        listeners(settings, broker).1
    }

    #[test]
    fn listeners_for_other_clients_are_found() {
        let settings: Values = [
            ("advertised.listeners", "PLAINTEXT://kafka:9092,OUTSIDE://example.org:9092,CONTROLLER://kafka:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTSIDE:SASL_SSL,CONTROLLER:SSL"),
        ]
        .map(|(name, value)| (name.to_owned(), Some(value.to_owned())))
        .into();
        let broker = Broker { id: 1, host: "kafka".into(), port: 9092 };
        let outside = Listener { name: "OUTSIDE".into(), address: "example.org:9092".into(), has_tls: true };
        assert_eq!(others(&settings, &broker), [outside]);
    }

    #[test]
    fn reports_a_certificate_a_month_before_expiry() {
        let severity = |days: i64| expiry_finding("broker 1", days * DAY_SECONDS).map(|finding| finding.severity);
        assert_eq!([3, 20, 40].map(severity), [Some(Severity::Problem), Some(Severity::Warning), None]);
    }
}
