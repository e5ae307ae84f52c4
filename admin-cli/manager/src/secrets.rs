//! Recognizes secrets in settings, and keeps them out of responses, logs and Kafka Connect's config topic.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::LazyLock;

use millrace_metadata::config::properties;
use millrace_security::sigv4::hash;
use regex::Regex;

use crate::error::{Result, ensure};
use crate::files;
use crate::settings::Settings;

pub const MASK: &str = "********";
/// The name of the `DirectoryConfigProvider` through which workers read secrets.
pub const PROVIDER: &str = "millrace";
/// Its directory, within the connector's.
const DIRECTORY: &str = "secrets";
/// Masking a shorter secret in free text would reveal it through the words that it breaks.
const MIN_REDACTED_BYTES: usize = 3;

/// The keys of secret settings.
static SECRET_KEY: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)passw(or)?d|passphrase|secret|credential|jaas\.config|user\.info|authorization|keyfile|connection\.?string",
        r"|(private|api|access|account|license|keystore|shared|sas)[._-]?key|(^|[._-])(pass|pwd|auth|userpass)$|token$",
        r"|(client|function|encryption|signing|master|subscription|service|app|auth|ssl|tls)[._-]?key$",
    ))
});
/// A secret inside another value: in a URL, a connection string, a header, JSON or a JAAS configuration.
static EMBEDDED: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)://[^/:@\s]*:([^\s]+)@|https?://([^/:@\s]+)@|PRIVATE KEY-----\s*([^-]+)",
        r"|jdbc:oracle:\w+:[^/@\s]+/(\S+)@|\bbearer\s+([\w.~+/=-]{8,})",
        r#"|(?:passw(?:or)?d|passphrase|pwd|secret|token|credentials?|authorization|cookie|signature|[?&](?:sig|key|pass|auth|code)"#,
        r#"|(?:api|access|account|private|secret|subscription)[._-]?key)"?\s*[=:]\s*"#,
        r#"(?:"([^"]+)"|'([^']+)'|(?:(?:basic|bearer|digest|splunk|apikey|token)\s+)?([^&;\s]+))"#,
    ))
});
/// A value that only refers to a config provider.
static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| pattern(r"^\$\{[^}:]+:[^}]*\}$"));

#[expect(clippy::unwrap_used, reason = "the tests compile every pattern")]
fn pattern(text: &str) -> Regex {
    Regex::new(text).unwrap()
}

fn is_secret(key: &str, value: &str) -> bool {
    let is_provider = key.starts_with("config.providers") && key.ends_with(".class");
    let is_switch = key.ends_with("auth") && ["true", "false", "none", "required", "requested"].contains(&value);
    !value.is_empty()
        && !is_provider
        && !is_switch
        && !PLACEHOLDER.is_match(value)
        && (SECRET_KEY.is_match(key) || EMBEDDED.is_match(value))
}

/// Replaces each secret value with [`MASK`].
pub fn mask(settings: &Settings) -> Settings {
    let masked = |(key, value): (&String, &String)| {
        (key.clone(), if is_secret(key, value) { MASK.into() } else { value.clone() })
    };
    Settings(settings.0.iter().map(masked).collect())
}

/// The properties file `text` if it has no secret, not even in a comment or an overridden line, and else its masked
/// `settings`.
pub fn mask_file(text: &str, settings: &Settings) -> String {
    let mut comments = text.lines().filter(|line| line.trim_start().starts_with(['#', '!']));
    let has_open_comments = !comments.any(|line| SECRET_KEY.is_match(line) || EMBEDDED.is_match(line));
    let has_open_entries =
        properties::parse(text).is_ok_and(|entries| !entries.iter().any(|entry| is_secret(&entry.key, &entry.value)));

    if has_open_comments && has_open_entries { text.to_owned() } else { mask(settings).to_file() }
}

/// Replaces each [`MASK`] with the `current` value, so that a description can be edited and sent back.
pub fn unmask(mut settings: Settings, current: &Settings) -> Result<Settings> {
    for (key, value) in settings.0.iter_mut().filter(|(_, value)| *value == MASK) {
        ensure!(current.get(key).is_some(), "{key} is masked and has no current value; give the real one");
        *value = current.get(key).unwrap_or_default().to_owned();
    }
    Ok(settings)
}

/// Moves each secret into a private file below `dir`, and leaves a placeholder. The file is named after a salted hash,
/// so a changed secret changes the configuration, and Kafka Connect restarts the tasks.
pub fn externalize(settings: &Settings, dir: &Path, salt: &str) -> Result<Settings> {
    let mut settings = settings.clone();
    for (_, value) in settings.0.iter_mut().filter(|(key, value)| is_externalized(key, value)) {
        let name = file_name(value, salt);
        let file = dir.join(DIRECTORY).join(&name);
        if !file.exists() {
            files::create_dir(&dir.join(DIRECTORY))?;
            files::write(&file, &*value)?;
        }
        // Relative to a worker's directory.
        *value = format!("${{{PROVIDER}:../{DIRECTORY}:{name}}}");
    }

    Ok(settings)
}

/// The files of [`externalize`], by name.
pub fn files(settings: &Settings, salt: &str) -> Vec<(String, String)> {
    let secrets = settings.0.iter().filter(|(key, value)| is_externalized(key, value));
    secrets.map(|(_, value)| (file_name(value, salt), value.clone())).collect()
}

/// Kafka does not resolve a placeholder inside a provider's value.
fn is_externalized(key: &str, value: &str) -> bool {
    is_secret(key, value) && !value.contains("${")
}

fn file_name(value: &str, salt: &str) -> String {
    hash(format!("{salt}{value}").as_bytes())
}

/// Masks known secrets in text that a plugin wrote.
pub struct Redactor(Vec<String>);

impl Redactor {
    pub fn new<'a>(settings: impl Iterator<Item = &'a Settings>) -> Redactor {
        let mut secrets = Vec::new();
        for (key, value) in settings.flat_map(|settings| &settings.0).filter(|(key, value)| is_secret(key, value)) {
            let embedded = EMBEDDED.captures_iter(value).filter_map(|found| found.iter().skip(1).flatten().next());
            secrets.extend(embedded.map(|found| found.as_str().to_owned()));
            // Logs are read line by line.
            secrets.extend(value.lines().filter(|_| SECRET_KEY.is_match(key)).map(|line| line.trim().to_owned()));
        }

        secrets.retain(|secret| secret.len() >= MIN_REDACTED_BYTES);
        // The longest first, because one may contain another.
        secrets.sort_by(|a, b| (Reverse(a.len()), a).cmp(&(Reverse(b.len()), b)));
        secrets.dedup();
        Redactor(secrets)
    }

    pub fn redact(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        Settings(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    #[test]
    fn secrets_are_masked_by_key_and_by_value() {
        let secret = settings(&[
            ("database.password", "hush1"),
            ("aws.secret.access.key", "hush2"),
            ("connection.uri", "mongodb://ann:hush3@db/x"),
            ("connection.url", "jdbc:postgresql://db/x?user=ann&password=hush4&ssl=true"),
            ("producer.override.sasl.jaas.config", "M required username=\"ann\" password=\"hush 5\";"),
            ("ssl.keystore.key", "hush6\nhush7"),
        ]);
        assert!(mask(&secret).0.values().all(|value| value == MASK));
        assert_eq!(unmask(mask(&secret), &secret).unwrap(), secret);
        assert!(unmask(mask(&secret), &Settings::default()).is_err());
        let redacted = Redactor::new([&secret].into_iter()).redact("ann: hush1 hush2 hush3 hush4 hush 5 hush7");
        assert_eq!(redacted, format!("ann:{}", " ********".repeat(6)));

        let open =
            [("key.converter", "C"), ("url", "http://db:80/x"), ("password", "${file:/a:b}"), ("pk.fields", "key")];
        assert_eq!(mask(&settings(&open)), settings(&open));
    }

    #[test]
    fn secrets_are_found_in_connection_strings_queries_and_headers() {
        for value in [
            "jdbc:oracle:thin:ann/hush@db:1521/x",
            "https://api.test/v1?api_key=hush&page=1",
            "https://blob.test/c?sv=1&sig=hush",
            "Accept:text/plain|Authorization:Basic hush",
            "X-Api-Key: hush",
            "https://hush@git.test/x",
            "https://function.test/run?code=hush",
            "-----BEGIN PRIVATE KEY-----\nhush-----END PRIVATE KEY-----",
            "AccountName=a;AccountKey=hush;",
            r#"{"user": "ann", "password": "hush"}"#,
        ] {
            let given = settings(&[("target", value)]);
            assert_eq!(mask(&given).0["target"], MASK, "{value}");
            assert_eq!(Redactor::new([&given].into_iter()).redact("hush"), MASK, "{value}");
        }

        assert_eq!(mask_file("# password=hush\na=b", &settings(&[("a", "b")])), "a=b\n");
        let last = settings(&[("password", "${file:/a:b}")]);
        assert!(!mask_file("password=hush\npassword=${file:/a:b}", &last).contains("hush"));

        for key in ["ssl.client.key", "azure.function.key", "basic.auth"] {
            assert_eq!(mask(&settings(&[(key, "hush")])).0[key], MASK, "{key}");
        }
    }

    #[test]
    fn an_externalized_secret_is_only_in_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let moved =
            |value| externalize(&settings(&[("password", value)]), dir.path(), "salt").unwrap().0["password"].clone();
        let placeholder = moved(" hush\n");
        let name = placeholder.strip_prefix("${millrace:../secrets:").unwrap().trim_end_matches('}');
        assert_eq!(std::fs::read(dir.path().join("secrets").join(name)).unwrap(), b" hush\n");
        assert_ne!(moved("other"), placeholder);
    }
}
