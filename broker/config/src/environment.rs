//! `KAFKA_…` environment variables, mapped to settings as the official Kafka image does
//! (`KafkaDockerWrapper.scala`): `___` is `-`, `__` is `_`, `_` is `.`.

use std::ffi::OsString;

use millrace_metadata::config::broker;
use millrace_security::sasl::Mechanism;

use crate::bitnami;
use crate::error::ConfigError;

const PREFIX: &str = "KAFKA_";
/// Bitnami's prefix.
const CFG_PREFIX: &str = "KAFKA_CFG_";

/// Variables of the official image and Kafka's scripts that are not settings.
const NOT_SETTINGS: &[&str] = &[
    "KAFKA_CLUSTERS",
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
    "KAFKA_DEBUG",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_CMD_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_MODE",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// Converts the variables to strings and skips those that are not UTF-8. A setting with such a value is an error.
pub fn utf8_variables(all: impl Iterator<Item = (OsString, OsString)>) -> Result<Vec<(String, String)>, ConfigError> {
    let mut variables = Vec::new();
    for (name, value) in all {
        match (name.into_string(), value.into_string()) {
            (Ok(name), Ok(value)) => variables.push((name, value)),
            (Ok(name), Err(_)) if is_setting(&name) => {
                return Err(ConfigError::Invalid(format!("environment variable {name}: its value is not UTF-8 text")));
            }
            _ => {}
        }
    }
    Ok(variables)
}

/// A setting taken from the environment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnvSetting {
    pub variable: String,
    pub key: String,
    pub value: String,
}

/// Extracts the settings, sorted by variable. `KAFKA_X` sorts after `KAFKA_CFG_X` and therefore overrides it.
pub fn settings(variables: impl Iterator<Item = (String, String)>) -> Vec<EnvSetting> {
    let mut found: Vec<EnvSetting> = variables
        .filter(|(name, _)| is_setting(name) && !bitnami::is_bitnami_variable(name))
        .filter(|(name, value)| !(name.starts_with(CFG_PREFIX) && value.is_empty()))
        .filter(|(name, value)| !is_service_link(name, value))
        .map(|(variable, value)| {
            let key = key_of(&variable);
            EnvSetting { value: unescaped(&key, value), key, variable }
        })
        .collect();
    found.sort_by_key(|setting| (!setting.variable.starts_with(CFG_PREFIX), setting.variable.clone()));
    found
}

fn is_setting(variable: &str) -> bool {
    variable.starts_with(PREFIX) && !NOT_SETTINGS.contains(&variable)
}

fn key_of(variable: &str) -> String {
    let name = match variable {
        "KAFKA_TLS_CLIENT_AUTH" => "SSL_CLIENT_AUTH",
        _ => variable.strip_prefix(CFG_PREFIX).or(variable.strip_prefix(PREFIX)).unwrap_or(variable),
    };
    name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// Kafka's images write the variables into a properties file, so long values have its continuation marks and `\n`. Other
/// values are literal, because a backslash is valid in them.
fn unescaped(key: &str, value: String) -> String {
    const PEM: [&str; 3] = ["ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"];
    if PEM.iter().any(|name| key.ends_with(name)) {
        return value.replace("\\n", "\n").replace('\\', "");
    }
    if !key.ends_with("sasl.jaas.config") {
        return value;
    }

    let mut in_quotes = false;
    let mut is_escaped = false;
    let is_kept = |c: &char| {
        in_quotes ^= *c == '"' && !is_escaped;
        is_escaped = in_quotes && *c == '\\' && !is_escaped;
        in_quotes || *c != '\\'
    };
    value.chars().filter(is_kept).collect()
}

/// The intended key of a listener's variable that has `_` where the name of the listener or the mechanism needs `__` or
/// `___`. Kafka ignores such a variable, which leaves the listener without the setting.
pub fn listener_key(key: &str, listeners: &[String]) -> Option<String> {
    let dotted = |name: &str| name.replace(['_', '-'], ".");
    let rest = dotted(key.strip_prefix("listener.name.")?);
    let mechanisms = Mechanism::ALL.map(|mechanism| format!("{}.", mechanism.name().to_ascii_lowercase()));
    listeners.iter().find_map(|listener| {
        let rest = rest.strip_prefix(&dotted(listener))?.strip_prefix('.')?;
        mechanisms.iter().map(String::as_str).chain([""]).find_map(|mechanism| {
            let def = broker::find(rest.strip_prefix(&dotted(mechanism))?)?;
            Some(format!("listener.name.{listener}.{mechanism}{}", def.name))
        })
    })
}

/// Whether ignoring this unknown setting could open the broker or delete data early. Clients' settings, which often
/// share the environment, do not count.
pub fn is_safety_critical(key: &str) -> bool {
    const PREFIXES: [&str; 12] = [
        "allow.everyone",
        "authoriz",
        "listener",
        "log.cleanup",
        "log.retention",
        "principal.",
        "retention.",
        "sasl.",
        "security.",
        "ssl.",
        "super.",
        "tls.",
    ];

    const CLIENT_PREFIXES: [&str; 12] = [
        "sasl.client.",
        "sasl.mechanisms",
        "sasl.password",
        "sasl.user",
        "security.protocol",
        "ssl.ca",
        "ssl.cert",
        "ssl.check.",
        "ssl.key.location",
        "ssl.keyfile",
        "tls.ca",
        "tls.skip",
    ];

    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
    // Many Compose files copy the second from one another. No SASL listener starts without its mechanisms.
    has_prefix(&PREFIXES)
        && !has_prefix(&CLIENT_PREFIXES)
        && !["sasl.mechanism", "ssl.enabled.mechanisms"].contains(&key)
}

/// Kubernetes injects these variables into every container if a service is named "kafka".
fn is_service_link(name: &str, value: &str) -> bool {
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.contains("_PORT") && (name.contains("_TCP") || name.contains("_UDP")))
        || (name.ends_with("_PORT") && (value.starts_with("tcp://") || value.starts_with("udp://")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(vars: &[(&str, &str)]) -> Vec<(String, String)> {
        let vars = vars.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        settings(vars).into_iter().map(|s| (s.key, s.value)).collect()
    }

    #[test]
    fn names_are_mapped() {
        let got = read(&[
            ("KAFKA_LOG_DIRS", "/data"),
            ("KAFKA_LISTENER_NAME_SASL__PLAINTEXT_SSL_CIPHER___X", "y"),
            ("PATH", "/bin"),
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
        ]);
        let expected = [("listener.name.sasl_plaintext.ssl.cipher-x", "y"), ("log.dirs", "/data")];
        assert_eq!(got, expected.map(|(k, v)| (k.to_owned(), v.to_owned())));
    }

    #[test]
    fn continuation_marks_are_removed_outside_of_quotes() {
        let got = read(&[
            ("KAFKA_SASL_JAAS_CONFIG", "M required \\ a=\"x\\\" \\ y\\\\\" \\\n b=\"z\";"),
            ("KAFKA_SSL_KEYSTORE_KEY", "A\\nB \\\nC"),
            ("KAFKA_SSL_KEY_PASSWORD", "a\\n"),
        ]);
        let values = Vec::from_iter(got.iter().map(|(_, value)| value.as_str()));
        assert_eq!(values, ["M required  a=\"x\\\" \\ y\\\\\" \n b=\"z\";", "A\nB \nC", "a\\n"]);
    }

    #[test]
    fn non_utf8_variables_are_ignored_unless_they_are_settings() {
        use std::os::unix::ffi::OsStringExt;
        let invalid = || OsString::from_vec(vec![b'a', 0xff]);
        let all = [(OsString::from("OTHER"), invalid()), (invalid(), "x".into()), ("PATH".into(), "/bin".into())];
        assert_eq!(utf8_variables(all.into_iter()).unwrap(), [("PATH".to_owned(), "/bin".to_owned())]);
        let reason = utf8_variables([("KAFKA_LOG_DIRS".into(), invalid())].into_iter()).unwrap_err().to_string();
        assert!(reason.contains("KAFKA_LOG_DIRS") && reason.contains("UTF-8"), "{reason}");
    }

    #[test]
    fn kubernetes_service_links_are_ignored() {
        let links = [
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_SERVICE_HOST", "10.0.0.1"),
            ("KAFKA_SERVICE_PORT_CLIENT", "9092"),
            ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ];
        assert_eq!(read(&links), []);
    }
}
