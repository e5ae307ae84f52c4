//! The address and the security settings of a source. They name no file, because a broker would read it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_client::{Client, ClientConfig, Security};
use millrace_security::sasl::{AwsCredentials, Credentials, Mechanism, Secret};
use millrace_security::tls::{TlsSettings, client_config};
use millrace_tasks::blocking;
use millrace_wire::extensions::LinkProperty;
use millrace_wire::messages::FetchRequest;

use super::fetch::FIRST_VERSION;
use super::oauth::TokenEndpoint;
use crate::error::LinkError;

const SERVERS: &str = "bootstrap.servers";
const PROTOCOL: &str = "security.protocol";
const MECHANISM: &str = "sasl.mechanism";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const AWS_KEY_ID: &str = "aws.access.key.id";

const KEYS: [&str; 19] = [
    PROTOCOL,
    "ssl.truststore.certificates",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "ssl.endpoint.identification.algorithm",
    MECHANISM,
    "sasl.username",
    // Also an OAUTHBEARER token.
    "sasl.password",
    TOKEN_URL,
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.truststore.certificates",
    AWS_KEY_ID,
    "aws.secret.access.key",
    "aws.session.token",
    "aws.region",
];

const CLIENT_ID: &str = "millrace-link";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Holds a truststore with all public CAs.
const MAX_BYTES: usize = 1 << 20;

#[derive(Debug, Clone)]
pub(crate) struct SourceConnection {
    pub bootstrap_servers: String,
    /// Empty for `PLAINTEXT`.
    pub security: BTreeMap<String, Secret>,
}

fn invalid(why: impl ToString) -> LinkError {
    LinkError::Settings(why.to_string())
}

impl SourceConnection {
    pub fn from_wire(properties: Vec<LinkProperty>) -> Result<SourceConnection, LinkError> {
        let mut values: BTreeMap<String, String> =
            properties.into_iter().filter_map(|property| Some((property.key, property.value?))).collect();
        if values.values().map(String::len).sum::<usize>() > MAX_BYTES {
            return Err(invalid(format!("The source's settings exceed {MAX_BYTES} bytes; trust fewer certificates.")));
        }

        let bootstrap_servers =
            values.remove(SERVERS).ok_or_else(|| invalid("The source has no bootstrap.servers."))?;
        if let Some(key) = values.keys().find(|key| !KEYS.contains(&key.as_str())) {
            return Err(invalid(format!("{key} is not a setting of a link's connection.")));
        }
        if values.get(PROTOCOL).is_none_or(|protocol| protocol == "PLAINTEXT") {
            values.clear();
        }

        let security = values.into_iter().map(|(key, value)| (key, Secret::new(value))).collect();
        Ok(SourceConnection { bootstrap_servers, security })
    }

    pub async fn open(self) -> Result<Client, LinkError> {
        // This may read the system's CAs.
        let client = Client::connect(blocking(move || self.client_config()).await?).await?;

        if client.any_broker().await?.version::<FetchRequest>()? < FIRST_VERSION {
            let why = "the source is older than Kafka 2.8; upgrade it, or use MirrorMaker";
            return Err(LinkError::Unsuitable(why.to_owned()));
        }
        Ok(client)
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.security.get(key).map(Secret::expose)
    }

    fn required(&self, key: &str) -> Result<String, LinkError> {
        self.text(key).map(str::to_owned).ok_or_else(|| invalid(format!("The source's settings lack {key}.")))
    }

    fn client_config(&self) -> Result<ClientConfig, LinkError> {
        let protocol = self.text(PROTOCOL).unwrap_or("PLAINTEXT");
        let mut security = match protocol {
            "PLAINTEXT" | "SSL" => Security::default(),
            "SASL_PLAINTEXT" | "SASL_SSL" => self.authentication()?,
            _ => return Err(invalid(format!("{PROTOCOL} must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."))),
        };

        if protocol.ends_with("SSL") {
            let settings = TlsSettings::read(&|key| self.text(key).or(tls_default(key)).map(str::to_owned));
            security.tls = Some(client_config(&settings).map_err(invalid)?);
        }

        Ok(ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            security,
            request_timeout: REQUEST_TIMEOUT,
            ..ClientConfig::new(&self.bootstrap_servers)
        })
    }

    fn authentication(&self) -> Result<Security, LinkError> {
        let mechanism = Mechanism::from_name(&self.required(MECHANISM)?);
        let mechanism = mechanism.ok_or_else(|| invalid(format!("The source's {MECHANISM} is not available.")))?;
        let user = self.text("sasl.username").unwrap_or_default().to_owned();
        let password = Secret::new(self.text("sasl.password").unwrap_or_default());
        let mut security = Security { sasl: Some((mechanism, Credentials { user, password })), ..Security::default() };

        if self.text(AWS_KEY_ID).is_some() {
            security.aws = Some(AwsCredentials {
                key_id: self.required(AWS_KEY_ID)?,
                secret: Secret::new(self.required("aws.secret.access.key")?),
                session_token: self.security.get("aws.session.token").cloned(),
                region: self.required("aws.region")?,
            });
        } else if let Some(url) = self.text(TOKEN_URL) {
            let client = Credentials {
                user: self.required("sasl.oauthbearer.client.credentials.client.id")?,
                password: Secret::new(self.required("sasl.oauthbearer.client.credentials.client.secret")?),
            };
            let scope = self.text("sasl.oauthbearer.scope");
            let endpoint =
                TokenEndpoint::new(url, client, scope, self.text("sasl.oauthbearer.truststore.certificates"));
            security.tokens = Some(Arc::new(endpoint.map_err(|why| invalid(format!("{TOKEN_URL}: {why}")))?));
        }

        Ok(security)
    }
}

fn tls_default(key: &str) -> Option<&'static str> {
    (key == "ssl.endpoint.identification.algorithm").then_some("https")
}
