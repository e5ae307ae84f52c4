//! A destination in the form of AWS's API, and where its secrets are.

use millrace_aws_model::Secret;
use millrace_aws_model::firehose::{
    BufferingHints, ElasticsearchDestinationConfiguration, ExtendedS3DestinationConfiguration,
    HttpEndpointDestinationConfiguration, RedshiftDestinationConfiguration, S3DestinationConfiguration,
    SplunkDestinationConfiguration,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The only destination of a delivery stream.
pub const DESTINATION_ID: &str = "destinationId-000000000001";
pub const DEFAULT_BUFFER_MIB: usize = 5;
pub const MASKED_QUERY: &str = "?********";

/// The names are stored, and begin the names of the API's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    ExtendedS3,
    Redshift,
    Elasticsearch,
    Amazonopensearchservice,
    Splunk,
    HttpEndpoint,
}

/// It holds secrets, so it has no `Debug`.
#[derive(Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Destination {
    ExtendedS3(Box<ExtendedS3DestinationConfiguration>),
    Redshift(Box<RedshiftDestinationConfiguration>),
    Elasticsearch(Box<ElasticsearchDestinationConfiguration>),
    Amazonopensearchservice(Box<ElasticsearchDestinationConfiguration>),
    Splunk(Box<SplunkDestinationConfiguration>),
    HttpEndpoint(Box<HttpEndpointDestinationConfiguration>),
}

/// A destination's secret, and the address that it is sent to.
pub struct Credential<'a> {
    /// The secret's name in the API.
    pub name: &'static str,
    pub secret: &'a mut Option<Secret>,
    pub address: &'a str,
}

impl Destination {
    pub fn kind(&self) -> Kind {
        match self {
            Destination::ExtendedS3(_) => Kind::ExtendedS3,
            Destination::Redshift(_) => Kind::Redshift,
            Destination::Elasticsearch(_) => Kind::Elasticsearch,
            Destination::Amazonopensearchservice(_) => Kind::Amazonopensearchservice,
            Destination::Splunk(_) => Kind::Splunk,
            Destination::HttpEndpoint(_) => Kind::HttpEndpoint,
        }
    }

    /// The `<kind>DestinationConfiguration`, with its secrets.
    pub fn to_json(&self) -> Value {
        // Only a map whose keys are not strings can fail.
        serde_json::to_value(self).unwrap_or_default()
    }

    pub(super) fn credential(&mut self) -> Option<Credential<'_>> {
        match self {
            Destination::Redshift(redshift) => Some(Credential {
                name: "Password",
                secret: &mut redshift.password,
                address: &redshift.cluster_jdbcurl,
            }),
            Destination::Splunk(splunk) => {
                Some(Credential { name: "HECToken", secret: &mut splunk.hec_token, address: &splunk.hec_endpoint })
            }
            Destination::HttpEndpoint(http) => {
                let endpoint = &mut http.endpoint_configuration;
                Some(Credential { name: "AccessKey", secret: &mut endpoint.access_key, address: &endpoint.url })
            }
            Destination::ExtendedS3(_) | Destination::Elasticsearch(_) | Destination::Amazonopensearchservice(_) => {
                None
            }
        }
    }

    /// The HTTP URL, whose user, password and query may hold secrets.
    pub(super) fn url_mut(&mut self) -> Option<&mut String> {
        match self {
            Destination::Elasticsearch(search) | Destination::Amazonopensearchservice(search) => {
                search.cluster_endpoint.as_mut()
            }
            Destination::Splunk(splunk) => Some(&mut splunk.hec_endpoint),
            Destination::HttpEndpoint(http) => Some(&mut http.endpoint_configuration.url),
            Destination::ExtendedS3(_) | Destination::Redshift(_) => None,
        }
    }

    /// Takes the address and the secret from `other`. `None` if that is of another kind.
    pub fn with_recipient_of(mut self, other: Destination) -> Option<Destination> {
        if self.kind() != other.kind() {
            return None;
        }

        match (&mut self, other) {
            (Destination::Redshift(own), Destination::Redshift(other)) => {
                own.cluster_jdbcurl = other.cluster_jdbcurl;
                own.password = other.password;
            }
            (Destination::Splunk(own), Destination::Splunk(other)) => {
                own.hec_endpoint = other.hec_endpoint;
                own.hec_token = other.hec_token;
            }
            (Destination::HttpEndpoint(own), Destination::HttpEndpoint(other)) => {
                own.endpoint_configuration = other.endpoint_configuration;
            }
            _ => {}
        }
        Some(self)
    }

    /// The destination without its secret, and without the user and password in its URL.
    pub fn without_credentials(&self) -> Destination {
        let mut public = self.clone();
        if let Some(credential) = public.credential() {
            *credential.secret = None;
        }

        if let Some(url) = public.url_mut()
            && let Ok(mut parsed) = Url::parse(url)
            && (!parsed.username().is_empty() || parsed.password().is_some())
        {
            // Both succeed for a URL that has credentials.
            let _ = parsed.set_password(None);
            let _ = parsed.set_username("");
            *url = parsed.into();
        }
        public
    }

    /// As [`Destination::without_credentials`], and with the URL's query masked.
    pub fn without_secrets(&self) -> Destination {
        let mut public = self.without_credentials();
        if let Some(url) = public.url_mut()
            && let Some(start) = url.find('?')
        {
            url.replace_range(start.., MASKED_QUERY);
        }
        public
    }

    /// The query of a URL does not count, because it need not hold a secret.
    pub fn has_credentials(&self) -> bool {
        self.without_credentials() != *self
    }
}

/// The members that a plain S3 destination also has.
pub fn plain_s3(extended: &ExtendedS3DestinationConfiguration) -> S3DestinationConfiguration {
    S3DestinationConfiguration {
        role_arn: extended.role_arn.clone(),
        bucket_arn: extended.bucket_arn.clone(),
        prefix: extended.prefix.clone(),
        error_output_prefix: extended.error_output_prefix.clone(),
        buffering_hints: BufferingHints {
            size_in_mbs: extended.buffering_hints.size_in_mbs.unwrap_or(DEFAULT_BUFFER_MIB),
            interval_in_seconds: extended.buffering_hints.interval_in_seconds,
        },
        compression_format: extended.compression_format,
        encryption_configuration: extended.encryption_configuration.clone(),
        cloud_watch_logging_options: extended.cloud_watch_logging_options.clone(),
    }
}
