//! Resolves `ssl.*` settings. Those under `listener.name.<name>.` override the broker-wide ones.

use std::collections::BTreeMap;

use millrace_security::tls::TlsSettings;

use crate::listeners::Protocol;
use crate::reader::Reader;

/// TLS settings by listener name. Nodes connect to each other on `node_listeners`.
pub fn tls(
    read: &Reader<'_>,
    listeners: &[(String, Protocol)],
    node_listeners: [&str; 2],
) -> BTreeMap<String, TlsSettings> {
    let settings =
        |name: &str, protocol| of_listener(read, name, protocol).between_nodes(node_listeners.contains(&name));
    listeners.iter().map(|(name, protocol)| (name.clone(), settings(name, *protocol))).collect()
}

fn of_listener(read: &Reader<'_>, name: &str, protocol: Protocol) -> TlsSettings {
    let prefix = format!("listener.name.{}.", name.to_ascii_lowercase());
    TlsSettings::read(&|key| {
        let own = (read.value)(&format!("{prefix}{key}"));
        // SASL_SSL requests client certificates only if the listener's own setting says so (`ChannelBuilders.java`).
        let listener_only = protocol == Protocol::SaslSsl && key == "ssl.client.auth";
        let value = own.or_else(|| (read.value)(key).filter(|_| !listener_only));

        // SASL gives the principal there, so a certificate needs no matching rule.
        let is_unused_mapping = protocol == Protocol::SaslSsl && key == "ssl.principal.mapping.rules";
        value.map(|value| if is_unused_mapping { format!("{value},DEFAULT") } else { value })
    })
}

/// Whether the listener has a certificate of its own, or the broker has one for all.
pub(super) fn has_certificate(read: &Reader<'_>, listener: &str) -> bool {
    let prefix = format!("listener.name.{}.", listener.to_ascii_lowercase());
    let is_set = |key: &&str| read.optional(key).or_else(|| read.optional(&format!("{prefix}{key}"))).is_some();
    ["ssl.keystore.location", "ssl.keystore.key"].iter().any(is_set)
}
