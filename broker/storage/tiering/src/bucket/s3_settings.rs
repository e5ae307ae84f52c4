//! Configures an S3 client from the settings and the `AWS_*` variables.

use std::ffi::OsString;
use std::time::Duration;

use millrace_config::{BucketConfig, S3Options};
use millrace_http_client::{direct, root_cause, system_tls};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use super::api::BucketError;
use super::request::{REQUEST_TIMEOUT, failed};
use super::transport::Transport;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RETRIES: usize = 5;
const MAX_IDLE_CONNECTIONS: usize = 64;

/// The result has no bucket name and no checksum algorithm.
pub fn builder(config: &BucketConfig, options: &S3Options) -> Result<AmazonS3Builder, BucketError> {
    let variables = std::env::vars_os();
    let mut builder = match &config.access_key {
        Some((id, secret)) => {
            from_variables(variables, applies_with_key).with_access_key_id(id).with_secret_access_key(secret)
        }
        None => from_variables(variables, |key, _| key != AmazonS3ConfigKey::Checksum),
    };
    // Without keys, `object_store` asks the instance metadata service. Only the setting permits that.
    if builder.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_none() && !config.instance_credentials {
        return Err(BucketError(
            "S3 needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or rsm.config.aws.access.key.id, or aws.s3.instance.credentials=true"
                .to_owned(),
        ));
    }
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    if let Some(region) = &config.region {
        builder = builder.with_region(region);
    }

    // `object_store` does not export the type of these keys.
    for (key, value) in [("server_side_encryption", &options.sse_type), ("sse_kms_key_id", &options.kms_key_id)] {
        if let Some(value) = value {
            builder = builder.with_config(key.parse().map_err(failed)?, value);
        }
    }
    if options.disable_bulk_delete {
        builder = builder.with_disable_bulk_delete(true);
    }

    let client = direct(system_tls()).connect_timeout(CONNECT_TIMEOUT).pool_max_idle_per_host(MAX_IDLE_CONNECTIONS);
    let client = client.build().map_err(|error| BucketError(root_cause(&error)))?;
    let retry = RetryConfig { max_retries: MAX_RETRIES, retry_timeout: REQUEST_TIMEOUT, ..RetryConfig::default() };
    Ok(builder.with_http_connector(Transport(client)).with_unsigned_payload(true).with_retry(retry))
}

/// With a key in the settings, the other variables may be meant for another program. Release 0.3.0 ignored them, so
/// they must not change the bucket's address or make its objects unreadable, as a customer's encryption key would.
fn applies_with_key(key: AmazonS3ConfigKey, value: &str) -> bool {
    use AmazonS3ConfigKey::{DefaultRegion, DisableBulkDelete, Encryption, Endpoint, Region, S3Endpoint};

    match key {
        Region | DefaultRegion | Endpoint | S3Endpoint | DisableBulkDelete => true,
        Encryption(_) => value != "sse-c",
        _ => false,
    }
}

/// As [`AmazonS3Builder::from_env`], with a filter.
fn from_variables(
    variables: impl Iterator<Item = (OsString, OsString)>,
    applies: fn(AmazonS3ConfigKey, &str) -> bool,
) -> AmazonS3Builder {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        if name.starts_with("AWS_")
            && let Ok(key) = name.to_ascii_lowercase().parse()
            && applies(key, value)
        {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_the_settings_ignores_variables_that_could_break_the_bucket() {
        let kept = [
            ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
            ("AWS_SSE_KMS_KEY_ID", "k"),
            ("AWS_DISABLE_BULK_DELETE", "true"),
            ("AWS_REGION", "r"),
            ("AWS_ENDPOINT_URL_S3", "s"),
        ];
        let dropped = [
            ("AWS_SESSION_TOKEN", "t"),
            ("AWS_SKIP_SIGNATURE", "true"),
            ("ENDPOINT", "e"),
            ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
            ("AWS_S3_EXPRESS", "true"),
            ("AWS_CONDITIONAL_PUT", "disabled"),
            ("AWS_SERVER_SIDE_ENCRYPTION", "sse-c"),
        ];
        let builder = from_variables(
            kept.iter().chain(&dropped).map(|(name, value)| (name.into(), value.into())),
            applies_with_key,
        );

        for variable @ (name, value) in kept.iter().chain(&dropped) {
            let found = builder.get_config_value(&name.to_lowercase().parse().unwrap());
            assert_eq!(found.as_deref() == Some(*value), kept.contains(variable), "{name}");
        }
    }
}
