//! The address, region and credentials of Data Streams and Firehose. Nothing here has an AWS host as its default.

use std::time::Duration;

use millrace_security::sasl::{AwsCredentials, Secret};
use reqwest::Url;

use super::Environment;
use super::section::Section;

const DEFAULT_REGION: &str = "us-east-1";
/// The defaults of the AWS SDK for Java.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SOCKET_TIMEOUT: Duration = Duration::from_secs(50);

#[derive(Clone)]
pub struct Endpoint {
    pub url: Url,
    pub credentials: AwsCredentials,
    /// A file with CA certificates, in place of the system's.
    pub truststore: Option<String>,
    pub connect_timeout: Duration,
    pub socket_timeout: Duration,
}

/// An error counts only if a flow uses that service.
pub struct Endpoints {
    pub kinesis: Result<Endpoint, String>,
    pub firehose: Result<Endpoint, String>,
}

impl Endpoints {
    pub fn read(section: &mut Section, environment: Environment<'_>) -> Result<Endpoints, String> {
        let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
        let keys = match (section.text("awsAccessKeyId")?, section.text("awsSecretAccessKey")?) {
            (Some(id), Some(secret)) => Some(((id, secret), None)),
            (None, None) => variable("AWS_ACCESS_KEY_ID")
                .zip(variable("AWS_SECRET_ACCESS_KEY"))
                .map(|keys| (keys, variable("AWS_SESSION_TOKEN"))),
            _ => return Err("set both awsAccessKeyId and awsSecretAccessKey, or neither".to_owned()),
        };

        let truststore = section.text("ssl.truststore.location")?.or_else(|| variable("AWS_CA_BUNDLE"));
        let mut timeout = |key| section.millis(key).map(|timeout| timeout.filter(|timeout| !timeout.is_zero()));
        let connect_timeout = timeout("connectionTimeoutMillis")?.unwrap_or(CONNECT_TIMEOUT);
        let socket_timeout = timeout("socketTimeoutMillis")?.unwrap_or(SOCKET_TIMEOUT);

        let mut endpoint = |service: &str| {
            let key = format!("{service}.endpoint");
            let region = section.text(&format!("{service}.region"));
            let missing = || format!("needs {key}; set it to an AWS listener, such as http://localhost:4566");
            let address = section.text(&key)?.ok_or_else(missing)?;
            let url = url(&address).ok_or_else(|| format!("needs {key} as a host, host:port or URL, not {address}"))?;
            let ((key_id, secret), token) = keys.clone().ok_or(
                "needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or awsAccessKeyId and \
                 awsSecretAccessKey. Profiles and instance roles are not used",
            )?;
            let region = region?.or_else(|| region_of(&url));
            let region = region.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
            let credentials = AwsCredentials {
                key_id,
                secret: Secret::new(secret),
                session_token: token.map(Secret::new),
                region: region.unwrap_or_else(|| DEFAULT_REGION.to_owned()),
            };
            Ok(Endpoint { url, credentials, truststore: truststore.clone(), connect_timeout, socket_timeout })
        };

        Ok(Endpoints { kinesis: endpoint("kinesis"), firehose: endpoint("firehose") })
    }
}

/// As in the AWS SDK for Java, an address without a scheme means HTTPS.
fn url(address: &str) -> Option<Url> {
    let address = address.trim();
    let url =
        Url::parse(&if address.contains("://") { address.to_owned() } else { format!("https://{address}") }).ok()?;
    let plain = url.username().is_empty() && url.password().is_none() && url.query().is_none();
    (plain && matches!(url.scheme(), "http" | "https")).then_some(url)
}

/// The region in a name such as `kinesis.eu-west-1.amazonaws.com`.
fn region_of(url: &Url) -> Option<String> {
    let (service, _) = url.host_str()?.split_once(".amazonaws.com")?;
    Some(service.trim_end_matches(".vpce").rsplit_once('.')?.1.to_owned())
}
