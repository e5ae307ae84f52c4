//! Resolves the ARNs of secrets and of CAs, from files in the data directory or from the operator's endpoints.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use millrace_aws::Location;
use millrace_aws_client::{Client, Request};
use millrace_aws_model::Route;
use millrace_http_client::{direct, tls_for};
use millrace_metadata::text::decode;
use millrace_security::Secret;
use millrace_security::sigv4::AwsCredentials;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::{Context, Error, Result, ensure};
use crate::name;

/// MSK's rule. It keeps a caller from using the operator's other secrets.
const SECRET_PREFIX: &str = "AmazonMSK_";
/// Secrets Manager ends an ARN with a hyphen and this many random characters.
const SUFFIX_CHARS: usize = 6;
const MAX_BYTES: usize = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A service that holds what an ARN names.
struct Service {
    signing_name: &'static str,
    target: &'static str,
    /// The request's member for the ARN.
    member: &'static str,
    /// The variable with its URL.
    variable: &'static str,
    /// Holds the files that replace it.
    dir: &'static str,
}

const SECRETS_MANAGER: Service = Service {
    signing_name: "secretsmanager",
    target: "secretsmanager.GetSecretValue",
    member: "SecretId",
    variable: "AWS_ENDPOINT_URL_SECRETS_MANAGER",
    dir: "secrets",
};
const PRIVATE_CA: Service = Service {
    signing_name: "acm-pca",
    target: "ACMPrivateCA.GetCertificateAuthorityCertificate",
    member: "CertificateAuthorityArn",
    variable: "AWS_ENDPOINT_URL_ACM_PCA",
    dir: "certificate-authorities",
};

#[derive(Deserialize)]
struct Output {
    #[serde(rename = "SecretString", alias = "Certificate")]
    text: String,
}

#[derive(Deserialize)]
pub struct ScramSecret {
    pub username: String,
    pub password: Secret,
}

pub struct AwsSecrets {
    data_dir: PathBuf,
}

impl AwsSecrets {
    pub fn new(data_dir: &Path) -> AwsSecrets {
        AwsSecrets { data_dir: data_dir.to_owned() }
    }

    pub async fn scram_secret(&self, arn: &str) -> Result<ScramSecret> {
        let name = resource_name(&SECRETS_MANAGER, arn, "secret:")?;
        ensure!(name.starts_with(SECRET_PREFIX), "the name of a SCRAM secret must start with {SECRET_PREFIX}");

        // `orders-writer` must not resolve to the file of `orders`.
        let is_random =
            |suffix: &str| suffix.len() == SUFFIX_CHARS && !suffix.bytes().all(|it| it.is_ascii_lowercase());
        let without_suffix = name.rsplit_once('-').filter(|(_, suffix)| is_random(suffix));
        let stems = without_suffix.map(|(stem, _)| stem).into_iter().chain([name]).rev();
        let text = self.read(&SECRETS_MANAGER, arn, stems.map(|stem| format!("{stem}.json")).collect()).await?;

        // The parser's message could quote the password.
        let secret: Option<ScramSecret> = serde_json::from_str(&text).ok();
        let secret = secret.filter(|secret| !secret.username.is_empty() && !secret.password.expose().is_empty());
        secret.ok_or_else(|| Error::Invalid(format!("secret {name} must be JSON with a username and a password")))
    }

    /// The certificates of these CAs, as PEM by ARN.
    pub async fn authorities(&self, arns: &[String]) -> Result<BTreeMap<String, String>> {
        let mut authorities = BTreeMap::new();
        for arn in arns {
            let found = self.authority(arn).await;
            let found =
                found.map_err(|error| Error::Invalid(format!("invalid CertificateAuthorityArnList: {error}")))?;
            authorities.insert(arn.clone(), found);
        }
        Ok(authorities)
    }

    async fn authority(&self, arn: &str) -> Result<String> {
        let id = resource_name(&PRIVATE_CA, arn, "certificate-authority/")?;
        let text = self.read(&PRIVATE_CA, arn, vec![format!("{id}.pem")]).await?;

        let mut roots = RootCertStore::empty();
        let mut certificates = CertificateDer::pem_slice_iter(text.as_bytes());
        let is_valid = certificates.all(|certificate| certificate.is_ok_and(|der| roots.add(der).is_ok()));
        ensure!(is_valid && !roots.is_empty(), "CA {id} must have certificates in PEM format");
        ensure!(!text.contains("PRIVATE KEY"), "CA {id} has a private key; give only its certificate");
        Ok(text)
    }

    /// The first of `files` that exists, or else the service's response.
    async fn read(&self, service: &Service, arn: &str, files: Vec<String>) -> Result<String> {
        let dir = self.data_dir.join(service.dir);
        let mut paths = files.iter().filter(|file| name::check("file", file).is_ok()).map(|file| dir.join(file));
        if let Some(path) = paths.find(|path| path.is_file()) {
            let bytes = path.metadata().at(&path)?.len();
            ensure!(bytes <= MAX_BYTES as u64, "{} has more than {MAX_BYTES} bytes", path.display());
            return Ok(decode(&std::fs::read(&path).at(&path)?));
        }

        let Some(url) = variable(service.variable) else {
            return Err(Error::Invalid(format!(
                "{arn:.300} is unknown; create {}/{:.200} in the manager's data directory, or start it with {} set",
                service.dir,
                files.last().map_or("", String::as_str),
                service.variable
            )));
        };
        let output: Result<Output> = call(service, &url, arn).await;
        output.map(|output| output.text).map_err(|error| Error::Invalid(format!("cannot read {arn:.300}: {error}")))
    }
}

fn resource_name<'a>(service: &Service, arn: &'a str, prefix: &str) -> Result<&'a str> {
    let signing_name = service.signing_name;
    let name = Location::resource(signing_name, arn).and_then(|resource| resource.strip_prefix(prefix));
    let form = || format!("{arn:.300} is not of the form arn:aws:{signing_name}:REGION:ACCOUNT:{prefix}NAME");
    name.ok_or_else(|| Error::Invalid(form()))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Signs with the keys in the manager's environment, for the ARN's region.
async fn call<T: DeserializeOwned>(service: &Service, url: &str, arn: &str) -> Result<T> {
    let url: reqwest::Url = url.parse().context(service.variable)?;
    let http = direct(tls_for(&url, None).context("no trusted CAs")?).timeout(TIMEOUT).build().context("no client")?;
    let keys = variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY"));
    let credentials = keys.map(|(key_id, secret)| AwsCredentials {
        key_id,
        secret: Secret::new(secret),
        session_token: variable("AWS_SESSION_TOKEN").map(Secret::new),
        region: arn.split(':').nth(3).unwrap_or_default().to_owned(),
    });

    let body = serde_json::to_vec(&BTreeMap::from([(service.member, arn)])).context("invalid ARN")?;
    let request = Request::with_body(service.signing_name, Route::Target(service.target), body.into());
    let client = Client::new(http, url, credentials).with_max_response_bytes(2 * MAX_BYTES);
    client.output(request).await.context(service.signing_name)
}
