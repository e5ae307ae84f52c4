//! Translates the connection settings of librdkafka and kcat to those of Kafka's Java client.

use std::collections::BTreeMap;

use millrace_metadata::text::decode;

/// librdkafka's names, and the Java client's.
const RENAMED: [(&str, &str); 8] = [
    ("metadata.broker.list", "bootstrap.servers"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("socket.timeout.ms", "request.timeout.ms"),
    ("sasl.mechanisms", "sasl.mechanism"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// Files that the Java client takes only as the text of a setting.
const FILES: [(&str, &str); 2] =
    [("ssl.certificate.location", "ssl.keystore.certificate.chain"), ("ssl.key.location", "ssl.keystore.key")];

/// Gives the settings the Java client's names, so that a later source overrides an earlier one under either name.
pub fn rename(mut properties: BTreeMap<String, String>) -> BTreeMap<String, String> {
    // Selects the system's CAs, which is the default.
    properties.retain(|key, value| key != "ssl.ca.location" || value != "probe");
    for (theirs, java) in RENAMED {
        if let Some(value) = properties.remove(theirs) {
            properties.entry(java.to_owned()).or_insert(value);
        }
    }

    properties.entry("ssl.endpoint.identification.algorithm".to_owned()).and_modify(|value| {
        if value == "none" {
            value.clear();
        }
    });
    properties
}

/// Replaces the paths of a client certificate and its key with their contents.
pub fn read_files(properties: &mut BTreeMap<String, String>) -> Result<(), String> {
    for (theirs, java) in FILES {
        if let Some(path) = properties.remove(theirs).filter(|path| !path.is_empty()) {
            let bytes = std::fs::read(&path).map_err(|error| format!("{theirs}={path}: cannot be read: {error}"))?;
            properties.insert(java.to_owned(), decode(&bytes));
        }
    }
    Ok(())
}
