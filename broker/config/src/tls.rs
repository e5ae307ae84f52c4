//! `ssl.*` settings of each listener: its own ones, with `listener.name.<name>.` before them, stand over those of the
//! broker.

use std::collections::BTreeMap;

use millrace_security::tls::TlsSettings;

use crate::listeners::Protocol;
use crate::reader::Reader;

/// What these listeners, which have TLS, need for it, by their names.
pub fn tls(read: &Reader<'_>, listeners: &[(String, Protocol)]) -> BTreeMap<String, TlsSettings> {
    listeners.iter().map(|(name, protocol)| (name.clone(), of_listener(read, name, *protocol))).collect()
}

fn of_listener(read: &Reader<'_>, name: &str, protocol: Protocol) -> TlsSettings {
    let prefix = format!("listener.name.{}.", name.to_ascii_lowercase());
    TlsSettings::read(&|key| {
        let own = (read.value)(&format!("{prefix}{key}"));
        // Clients that log in with SASL show a certificate only where the listener itself asks (`ChannelBuilders.java`).
        let is_own = protocol == Protocol::SaslSsl && key == "ssl.client.auth";
        own.or_else(|| (read.value)(key).filter(|_| !is_own))
    })
}
