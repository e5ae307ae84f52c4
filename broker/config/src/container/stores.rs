//! Key stores and trust stores that are given by file name or by convention.

use std::path::Path;

use millrace_metadata::config::properties;
use millrace_metadata::text::decode;

use super::Variables;

const SECRETS: &str = "etc/kafka/secrets";
const BITNAMI_CERTS: [&str; 2] = ["bitnami/kafka/config/certs", "opt/bitnami/kafka/config/certs"];

/// Bitnami's image reads each of these from a file if the variable with the suffix `_FILE` names one.
const PASSWORDS: [&str; 4] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_INTER_BROKER_PASSWORD",
];

/// `file` is the mounted `server.properties`.
pub(super) fn translate(root: &Path, file: Option<&Path>, variables: &mut Variables) -> Result<(), String> {
    for name in PASSWORDS {
        if let Some(path) = take(variables, &format!("{name}_FILE")) {
            let text = read(&root.join(path.trim_start_matches('/'))).map_err(|why| format!("{name}_FILE: {why}"))?;
            variables.insert(name.to_owned(), text.trim().to_owned());
        }
    }
    secrets(root, variables)?;
    // Loading the settings reports a file that is unreadable or malformed.
    let entries = file.and_then(|file| properties::parse(&read(file).ok()?).ok()).unwrap_or_default();
    bitnami(root, &entries.into_iter().map(|entry| entry.key).collect::<Vec<_>>(), variables)
}

/// The Apache and Confluent images name each store, and a file with its password, in the secrets directory.
fn secrets(root: &Path, variables: &mut Variables) -> Result<(), String> {
    let path = |name: String| root.join(SECRETS).join(name.trim_start_matches('/'));
    for store in ["KEYSTORE", "TRUSTSTORE", "KEY"] {
        let variable = |suffix: &str| format!("KAFKA_SSL_{store}_{suffix}");
        if let Some(name) = take(variables, &variable("FILENAME")) {
            variables.insert(variable("LOCATION"), path(name).display().to_string());
        }
        if let Some(name) = take(variables, &variable("CREDENTIALS")) {
            let text = read(&path(name)).map_err(|why| format!("{}: {why}", variable("CREDENTIALS")))?;
            variables.insert(variable("PASSWORD"), text.trim().to_owned());
        }
    }

    Ok(())
}

/// Bitnami's image uses files with fixed names, and one password for all. It requires client certificates by default.
/// Variables and `file_keys`, the settings of the mounted file, take precedence.
fn bitnami(root: &Path, file_keys: &[String], variables: &mut Variables) -> Result<(), String> {
    let find = |name: &str| BITNAMI_CERTS.iter().map(|dir| root.join(dir).join(name)).find(|path| path.exists());
    let location = |name: &str| find(name).map(|path| path.display().to_string());
    let text = |name: &str| find(name).map(|path| read(&path)).transpose();
    let password = take(variables, "KAFKA_CERTIFICATE_PASSWORD");
    let mut defaults = vec![("KEY_PASSWORD", password.clone())];

    match take(variables, "KAFKA_TLS_TYPE").map(|kind| kind.to_ascii_uppercase()).as_deref() {
        None | Some("JKS") => defaults.extend([
            ("KEYSTORE_LOCATION", location("kafka.keystore.jks")),
            ("KEYSTORE_PASSWORD", password.clone()),
            ("TRUSTSTORE_LOCATION", location("kafka.truststore.jks")),
            ("TRUSTSTORE_PASSWORD", password),
        ]),
        Some("PEM") => defaults.extend([
            ("KEYSTORE_KEY", text("kafka.keystore.key")?),
            ("KEYSTORE_CERTIFICATE_CHAIN", text("kafka.keystore.pem")?),
            ("TRUSTSTORE_LOCATION", location("kafka.truststore.pem")),
        ]),
        Some(other) => return Err(format!("KAFKA_TLS_TYPE={other}: must be JKS or PEM")),
    }

    let has_keystore = find("kafka.keystore.jks").or_else(|| find("kafka.keystore.key")).is_some();
    let is_default = has_keystore && !variables.contains_key("KAFKA_TLS_CLIENT_AUTH");
    defaults.push(("CLIENT_AUTH", is_default.then(|| "required".to_owned())));
    for (name, value) in defaults {
        let key = format!("ssl.{}", name.to_ascii_lowercase().replace('_', "."));
        let is_set = file_keys.contains(&key) || variables.contains_key(&format!("KAFKA_SSL_{name}"));
        if let Some(value) = value.filter(|_| !is_set) {
            variables.entry(format!("KAFKA_CFG_SSL_{name}")).or_insert(value);
        }
    }
    Ok(())
}

fn take(variables: &mut Variables, name: &str) -> Option<String> {
    variables.remove(name).filter(|value| !value.is_empty())
}

fn read(path: &Path) -> Result<String, String> {
    std::fs::read(path).map(|bytes| decode(&bytes)).map_err(|error| format!("{}: {error}", path.display()))
}
