//! Translates the settings and class names of earlier Kafka versions.

use std::collections::BTreeMap;

use millrace_metadata::config::broker::RENAMED;

use crate::source::Setting;

const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const ZOOKEEPER_AUTHORIZERS: [&str; 2] =
    ["kafka.security.auth.SimpleAclAuthorizer", "kafka.security.authorizer.AclAuthorizer"];
const PRINCIPAL_BUILDER: &str = "principal.builder.class";
const OLD_PRINCIPAL_BUILDER: &str = "org.apache.kafka.common.security.auth.DefaultPrincipalBuilder";

/// Rewrites `values`, and returns a notice for each setting that it translated or dropped.
pub fn translate(values: &mut BTreeMap<String, Setting>) -> Vec<(String, String)> {
    let mut notices = addresses(values);
    if let Some(set) = values.get_mut(AUTHORIZER).filter(|set| ZOOKEEPER_AUTHORIZERS.contains(&&*set.value)) {
        let old = std::mem::replace(&mut set.value, STANDARD_AUTHORIZER.to_owned());
        let notice =
            format!("{old} means the built-in authorizer. ACLs in ZooKeeper are not carried over; create them again");
        notices.push((AUTHORIZER.to_owned(), notice));
    }

    if values.get(PRINCIPAL_BUILDER).is_some_and(|set| set.value == OLD_PRINCIPAL_BUILDER) {
        values.remove(PRINCIPAL_BUILDER);
        notices.push((PRINCIPAL_BUILDER.to_owned(), format!("{OLD_PRINCIPAL_BUILDER} means the default")));
    }

    for (old, successors) in RENAMED {
        let Some(set) = values.remove(old) else { continue };
        for new in successors.iter() {
            values.entry((*new).to_owned()).or_insert_with(|| set.clone());
        }
        notices.push((old.to_owned(), format!("applies as {}, unless that is set", successors.join(" and "))));
    }
    notices
}

/// Before Kafka 3.0, these settings defined one plaintext listener unless `listeners` was set.
fn addresses(values: &mut BTreeMap<String, Setting>) -> Vec<(String, String)> {
    const KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];
    let old = KEYS.map(|key| values.remove(key));
    let [host, port, advertised_host, advertised_port] =
        old.each_ref().map(|set| set.as_ref().map(|set| &*set.value).filter(|v| !v.is_empty()));
    let is_plaintext = |set: &Setting| set.value.starts_with("PLAINTEXT://") && !set.value.contains(',');
    let applies = !values.contains_key("listeners") && values.get("advertised.listeners").is_none_or(is_plaintext);
    let mut notice = "has no effect, because listeners are set".to_owned();

    if let Some(Setting { source, .. }) = old.iter().flatten().next().filter(|_| applies) {
        let host = host.unwrap_or_default();
        let port = port.unwrap_or("9092");
        let mut set = |key: &str, host: &str, port: &str| {
            let host = if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() };
            let new = Setting { value: format!("PLAINTEXT://{host}:{port}"), source: source.clone() };
            format!("{key}={}", values.entry(key.to_owned()).or_insert(new).value)
        };
        notice = format!("applies as {}", set("listeners", host, port));
        if advertised_host.or(advertised_port).is_some() {
            notice += &format!(
                " and {}",
                set("advertised.listeners", advertised_host.unwrap_or(host), advertised_port.unwrap_or(port))
            );
        }
    }

    KEYS.iter().zip(&old).filter(|(_, set)| set.is_some()).map(|(key, _)| ((*key).to_owned(), notice.clone())).collect()
}
