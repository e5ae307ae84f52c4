//! The broker settings of deliveries.

use std::path::PathBuf;

use millrace_aws::Volumes;
use reqwest::Url;

use crate::allow_list::AllowList;

/// The `aws.*` settings. The operator chooses these endpoints, so the allow-list does not apply to them.
#[derive(Clone, Default)]
pub struct Settings {
    /// The region in the signatures of outgoing requests.
    pub region: String,
    /// Without it, buckets are folders in `s3_directory`.
    pub s3_endpoint: Option<Url>,
    pub s3_directory: PathBuf,
    /// Whether credentials may come from the instance, container or web identity when the environment has no keys.
    pub instance_credentials: bool,
    pub lambda_endpoint: Option<Url>,
    /// Invocations of one function in flight.
    pub lambda_concurrency: usize,
    /// The cluster that every `DomainARN` stands for.
    pub opensearch_endpoint: Option<Url>,
    /// Without it, Parquet schemas are inferred.
    pub glue_endpoint: Option<Url>,
    pub allowed_destinations: AllowList,
    /// The master keys for the destinations' secrets.
    pub key_file: Option<PathBuf>,
    pub volumes: Volumes,
    /// Shared by Firehose's S3 deliveries on this broker. The others share half as much again.
    pub memory_bytes: usize,
}

/// Parses an `http` or `https` URL. The error does not repeat it, because it may contain a password.
///
/// # Errors
/// Names `what` and the cause.
pub fn parse_url(what: &str, text: &str) -> Result<Url, String> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(url),
        Ok(_) => Err(format!("{what} must start with https:// or http://")),
        Err(error) => Err(format!("{what} is not a valid URL: {error}")),
    }
}

/// Appends `path`, which starts with a slash, to the path of `base`.
pub fn join(base: &Url, path: &str) -> Url {
    let mut url = base.clone();
    url.set_path(&format!("{}{path}", base.path().trim_end_matches('/')));
    url
}
