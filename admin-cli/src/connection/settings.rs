//! Parses Kafka's `client.properties` (`AdminClientConfig.java`, `SaslConfigs.java`).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use millrace_client::Security;
use millrace_metadata::config::{broker, properties};
use millrace_metadata::text::decode;
use millrace_security::sasl::{Credentials, Mechanism, Secret, jaas};
use millrace_security::tls::{TlsSettings, client_config};
use tokio_rustls::rustls::ClientConfig;

use super::{aws, librdkafka};
use crate::error::Error;

pub(super) const PROTOCOL: &str = "security.protocol";
pub(super) const MECHANISM: &str = "sasl.mechanism";
pub(super) const JAAS: &str = "sasl.jaas.config";
pub(super) const TOKEN: &str = "sasl.oauthbearer.token.endpoint.url";
/// librdkafka's alternative to [`JAAS`].
const USERNAME: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
pub(super) const CHECK_NAMES: &str = "ssl.endpoint.identification.algorithm";
/// Kafka's default token handler, whose behaviour is built in here.
const TOKEN_HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";
/// Settings that name custom Java classes.
const CLASSES: [(&str, &str); 4] = [
    ("SSL", "ssl.engine.factory.class"),
    ("SASL", "sasl.client.callback.handler.class"),
    ("SASL", "sasl.login.callback.handler.class"),
    ("SASL", "sasl.login.class"),
];
/// How long a producer retries a record.
const DELIVERY: &str = "delivery.timeout.ms";
/// The `AdminClient` settings other than `ssl.*` and `sasl.*`. All but four are ignored.
const GENERAL: [&str; 27] = [
    "bootstrap.controllers",
    "bootstrap.servers",
    "client.dns.lookup",
    "client.id",
    "connections.max.idle.ms",
    "default.api.timeout.ms",
    "enable.metrics.push",
    "metadata.max.age.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "metric.reporters",
    "metrics.num.samples",
    "metrics.recording.level",
    "metrics.sample.window.ms",
    "receive.buffer.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "request.timeout.ms",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "sasl.mechanism",
    "security.protocol",
    "security.providers",
    "send.buffer.bytes",
    "socket.connection.setup.timeout.max.ms",
    "socket.connection.setup.timeout.ms",
];

/// The parsed settings.
#[derive(Default)]
pub struct Settings {
    pub bootstrap_servers: Option<String>,
    pub client_id: Option<String>,
    /// `request.timeout.ms`.
    pub timeout: Option<Duration>,
    /// `delivery.timeout.ms`.
    pub delivery: Option<Duration>,
    pub security: Security,
    /// Keys that Kafka's client does not know either, sorted.
    pub unknown: Vec<String>,
}

pub type Properties = BTreeMap<String, String>;

/// Reads a properties file.
///
/// # Errors
/// Errors name the file and line.
pub fn read(path: &Path) -> Result<Properties, Error> {
    let refused = |why: String| Error::usage(format!("{}: {why}", path.display()), "");
    let bytes = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
    let entries = properties::parse(&decode(&bytes)).map_err(refused)?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value.trim().to_owned())).collect())
}

/// Makes file paths absolute.
///
/// # Errors
/// If the working directory no longer exists.
pub fn absolute(properties: &mut Properties) -> Result<(), Error> {
    let files = properties.iter_mut().filter(|(key, value)| key.ends_with(".location") && !value.is_empty());
    for (key, value) in files {
        let path = std::path::absolute(&*value).map_err(|error| Error::failed(format!("{key}: {error}"), ""))?;
        *value = path.display().to_string();
    }
    Ok(())
}

impl Settings {
    /// Parses the settings and reads the files they name.
    ///
    /// # Errors
    /// Errors name the `source`, setting and remedy, and never quote a secret.
    pub fn of(mut properties: Properties, source: &str) -> Result<Settings, Error> {
        librdkafka::read_files(&mut properties)
            .and_then(|()| RawSettings(properties).settings())
            .map_err(|why| Error::usage(format!("{source}: {why}"), ""))
    }
}

/// The raw settings.
struct RawSettings(Properties);

impl RawSettings {
    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn time(&self, key: &str) -> Result<Option<Duration>, String> {
        let Some(ms) = self.text(key) else { return Ok(None) };
        let ms = ms.parse().ok().filter(|ms| *ms > 0);
        ms.map(|ms| Some(Duration::from_millis(ms))).ok_or_else(|| format!("{key} must be a number above 0"))
    }

    fn settings(&self) -> Result<Settings, String> {
        if self.0.get("bootstrap.servers").is_some_and(String::is_empty) {
            return Err("bootstrap.servers is empty; set it, or use --bootstrap-server".to_owned());
        }

        let own = |key| self.text(key).map(str::to_owned);
        Ok(Settings {
            bootstrap_servers: own("bootstrap.servers"),
            client_id: own("client.id"),
            timeout: self.time("request.timeout.ms")?,
            delivery: self.time(DELIVERY)?,
            security: self.security()?,
            unknown: self.0.keys().filter(|key| !is_known(key)).cloned().collect(),
        })
    }

    fn security(&self) -> Result<Security, String> {
        let protocol = self.text(PROTOCOL).unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let (tls, login) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => return Err(format!("{PROTOCOL}={protocol}: must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")),
        };

        for (_, class) in CLASSES.iter().filter(|(of, _)| if *of == "SSL" { tls } else { login }) {
            if let Some(value) =
                self.text(class).filter(|value| *value != TOKEN_HANDLER && !value.starts_with(aws::PACKAGE))
            {
                return Err(format!("{class}={value}: classes cannot be loaded; remove the setting"));
            }
        }

        let tls = tls.then(|| self.tls()).transpose()?;
        let sasl = login.then(|| self.login()).transpose()?;
        let aws = sasl.as_ref().filter(|(mechanism, _)| self.uses_iam(*mechanism));
        let text = |key| self.text(key).unwrap_or_default();
        let aws = aws.map(|_| aws::credentials(text(JAAS), text("bootstrap.servers"))).transpose()?;
        Ok(Security { tls, sasl, aws, tokens: None })
    }

    fn uses_iam(&self, mechanism: Mechanism) -> bool {
        let names_amazon =
            || CLASSES.iter().filter_map(|(_, key)| self.text(key)).any(|class| class.starts_with(aws::PACKAGE));
        mechanism == Mechanism::AwsMskIam || (mechanism == Mechanism::OauthBearer && names_amazon())
    }

    fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        // An empty value disables host name verification.
        let value = |key: &str| self.0.get(key).cloned().or_else(|| (key == CHECK_NAMES).then(|| "https".to_owned()));
        client_config(&TlsSettings::read(&value)).map_err(|error| error.to_string())
    }

    fn login(&self) -> Result<(Mechanism, Credentials), String> {
        let name = self.text(MECHANISM);
        let mechanism = name.and_then(Mechanism::from_name).ok_or_else(|| {
            let problem = name.map_or(" is not set".to_owned(), |name| format!("={name} is not available"));
            format!("{MECHANISM}{problem}; set it to one of {}", Mechanism::ALL.map(Mechanism::name).join(", "))
        })?;
        if self.uses_iam(mechanism) {
            return Ok((mechanism, Credentials { user: String::new(), password: Secret::new("") }));
        }

        let own = self.text(USERNAME).zip(self.text(PASSWORD));
        let own = own.map(|(user, password)| Credentials { user: user.to_owned(), password: Secret::new(password) });
        let module = self.text(JAAS).map(jaas::Entry::read).transpose().map_err(|why| format!("{JAAS}: {why}"))?;
        if module.as_ref().is_some_and(|module| !module.module.serves(mechanism)) {
            return Err(format!("{JAAS}: the login module does not match {mechanism}"));
        }

        let credentials = match mechanism {
            Mechanism::OauthBearer => self.token()?,
            Mechanism::Plain | Mechanism::Scram(_) | Mechanism::AwsMskIam => own.or_else(|| module?.own()).ok_or_else(|| {
                format!(
                    "{JAAS} has no username; use {} required username=\"…\" password=\"…\"; or set {USERNAME} and {PASSWORD}",
                    jaas::module(mechanism)
                )
            })?,
        };

        Ok((mechanism, credentials))
    }

    /// Reads a token from a file, as Kafka's client can.
    fn token(&self) -> Result<Credentials, String> {
        let path = self.text(TOKEN).and_then(|url| url.strip_prefix("file:"));
        let path = path.map(|path| path.strip_prefix("//").unwrap_or(path));
        let path =
            path.ok_or_else(|| format!("{TOKEN}: only token files are supported; save a token and use file:///path"))?;
        let token =
            std::fs::read(path).map(|bytes| decode(&bytes)).map_err(|error| format!("{TOKEN}: {path}: {error}"))?;
        Ok(Credentials { user: String::new(), password: Secret::new(token.trim()) })
    }
}

/// The broker definitions include all client TLS and SASL settings.
fn is_known(key: &str) -> bool {
    let of_security = key.starts_with("ssl.") || key.starts_with("sasl.");
    GENERAL.contains(&key)
        || super::registry::is_known(key)
        || [DELIVERY, USERNAME, PASSWORD].contains(&key)
        || (of_security && broker::find(key).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

    fn read(text: &str) -> Result<Settings, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("client.properties");
        std::fs::write(&path, text).unwrap();
        let settings = super::read(&path).and_then(|values| Settings::of(values, &path.display().to_string()));
        settings.map_err(|error| error.to_string())
    }

    #[test]
    fn parses_an_application_properties_file() {
        let text = format!(
            "security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} \\\n  username=\"ann\" password=\"hush\";\n\
             bootstrap.servers=a:1,b:2\nclient.id=app\nrequest.timeout.ms=7000\ndelivery.timeout.ms=9000\nretries=3\nsasl.login.refresh.buffer.seconds=3\n\
             acks=all\ngroup.id=g\n"
        );
        let settings = read(&text).unwrap();
        let (mechanism, user) = settings.security.sasl.clone().unwrap();
        assert_eq!((mechanism, user.user.as_str(), user.password.expose()), (Mechanism::Plain, "ann", "hush"));
        assert!(settings.security.tls.is_none());
        assert_eq!(
            (settings.bootstrap_servers.as_deref(), settings.client_id.as_deref()),
            (Some("a:1,b:2"), Some("app"))
        );
        assert_eq!(
            (settings.timeout, settings.delivery, settings.unknown),
            (Some(Duration::from_secs(7)), Some(Duration::from_secs(9)), vec!["acks".into(), "group.id".into()])
        );
    }

    #[test]
    fn errors_name_file_setting_and_remedy() {
        let sasl = "security.protocol=SASL_PLAINTEXT\n";
        let cases = [
            ("security.protocol=TLS".to_owned(), "must be PLAINTEXT, SSL"),
            (sasl.to_owned(), "sasl.mechanism is not set; set it to one of PLAIN"),
            (format!("{sasl}sasl.mechanism=SCRAM-SHA-512"), "ScramLoginModule required username="),
            (
                format!("{sasl}sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={PLAIN} password=\"hush\";"),
                "does not match",
            ),
            (format!("{sasl}sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} password=\"hush\""), "semicolon"),
            (format!("{sasl}sasl.login.class=com.example.Login"), "classes cannot be loaded"),
            (format!("{sasl}sasl.mechanism=OAUTHBEARER\n{TOKEN}=https://idp/token"), "only token files"),
            ("security.protocol=SSL\nssl.truststore.location=/no/such.pem".to_owned(), "/no/such.pem: cannot be read"),
            ("request.timeout.ms=soon".to_owned(), "must be a number"),
            ("a=\\u1".to_owned(), "line 1"),
        ];
        for (text, why) in cases {
            let reported = read(&text).err().unwrap();
            assert!(
                reported.contains("client.properties: ") && reported.contains(why) && !reported.contains("hush"),
                "{reported}"
            );
        }
    }

    #[test]
    fn known_keys_are_sorted_and_unique() {
        assert!(GENERAL.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
