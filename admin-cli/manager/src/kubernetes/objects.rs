//! Names, labels and the small objects around a program. An instance is a cluster, a connector or an application's run.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Probe, Secret, Service, ServicePort, ServiceSpec, TCPSocketAction};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use millrace_security::sigv4::hash;

pub const MANAGER: &str = "millrace-manager";
pub const INSTANCE_LABEL: &str = "app.kubernetes.io/instance";
pub const COMPONENT_LABEL: &str = "app.kubernetes.io/component";
pub const PROGRAM_LABEL: &str = "millrace/program";
pub const REVISION_ANNOTATION: &str = "millrace/revision";
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
pub const MACHINE_LABEL: &str = "kubernetes.io/hostname";
pub const PROBE_PERIOD_SECONDS: i32 = 2;

/// With its suffixes, a StatefulSet's name must fit 52 characters.
const MAX_NAME_CHARS: usize = 22;

pub type Labels = BTreeMap<String, String>;

/// A DNS label for a resource. The id tells apart resources with similar names.
pub fn instance_name(name: &str, id: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let readable: String = name.chars().take(MAX_NAME_CHARS).map(allowed).collect();
    let letter = if readable.starts_with(char::is_alphabetic) { "" } else { "m" };

    format!("{letter}{readable}-{:.8}", hash(format!("{name}/{id}").as_bytes()))
}

pub fn label(key: &str, value: &str) -> Labels {
    Labels::from([(key.to_owned(), value.to_owned())])
}

pub fn selector(key: &str, value: &str) -> LabelSelector {
    LabelSelector { match_labels: Some(label(key, value)), match_expressions: None }
}

pub fn labels(instance: &str) -> Labels {
    let all =
        [("app.kubernetes.io/name", "millrace"), ("app.kubernetes.io/managed-by", MANAGER), (INSTANCE_LABEL, instance)];
    all.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// No object has an owner, so none is deleted with the manager or with another object.
pub fn metadata(name: &str, instance: &str) -> ObjectMeta {
    ObjectMeta { name: Some(name.to_owned()), labels: Some(labels(instance)), ..ObjectMeta::default() }
}

pub fn secret(name: &str, instance: &str, data: impl IntoIterator<Item = (String, Vec<u8>)>) -> Secret {
    let data = data.into_iter().map(|(key, value)| (key, ByteString(value))).collect();
    Secret { metadata: metadata(name, instance), data: Some(data), ..Secret::default() }
}

pub fn service_port(name: &str, port: u16) -> ServicePort {
    ServicePort { name: Some(name.to_owned()), port: port.into(), ..ServicePort::default() }
}

/// Gives the pod of each single program a DNS name, which [`pod_host`] returns.
pub fn headless_service(instance: &str, ports: Vec<ServicePort>) -> Service {
    let spec = ServiceSpec {
        cluster_ip: Some("None".into()),
        // Nodes must find each other before they are ready.
        publish_not_ready_addresses: Some(true),
        selector: Some(label(INSTANCE_LABEL, instance)),
        ports: Some(ports),
        ..ServiceSpec::default()
    };
    Service { metadata: metadata(instance, instance), spec: Some(spec), status: None }
}

pub fn pod_host(program: &str, service_host: &str) -> String {
    format!("{program}-0.{service_host}")
}

pub fn tcp_probe(port: u16) -> Probe {
    Probe {
        tcp_socket: Some(TCPSocketAction { port: IntOrString::Int(port.into()), host: None }),
        period_seconds: Some(PROBE_PERIOD_SECONDS),
        ..Probe::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_resource_name_becomes_a_distinct_dns_label() {
        let label = regex::Regex::new("^[a-z][a-z0-9-]{1,30}[a-z0-9]$").unwrap();
        let names = ["orders", "Orders", "_a.b", "7", &"9".repeat(128)].map(|name| instance_name(name, "id"));

        assert!(names.iter().all(|name| label.is_match(name)), "{names:?}");
        assert_ne!(names[0], names[1]);
        assert_ne!(names[0], instance_name("orders", "other"));
    }
}
