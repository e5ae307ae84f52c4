//! The settings of Firehose and of event source mappings.

use millrace_aws::Volumes;
use millrace_config::BrokerConfig;
use millrace_delivery::AllowList;
use millrace_delivery::settings::{Settings, parse_url};

/// The default of `aws.s3.directory`, in the first log directory.
const BUCKETS: &str = "buckets";

/// `region` is the one in ARNs.
pub fn settings(config: &BrokerConfig, region: String, volumes: Volumes) -> Result<Settings, String> {
    let aws = &config.aws;
    let url = |setting, text: &Option<String>| text.as_deref().map(|text| parse_url(setting, text)).transpose();
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let default_directory = || config.log_dirs.first().cloned().unwrap_or_default().join(BUCKETS);

    Ok(Settings {
        region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or(region),
        s3_endpoint: url("aws.s3.endpoint", &aws.s3_endpoint)?,
        s3_directory: aws.s3_directory.clone().unwrap_or_else(default_directory),
        instance_credentials: aws.s3_instance_credentials,
        lambda_endpoint: url("aws.lambda.endpoint", &aws.lambda_endpoint)?,
        lambda_concurrency: aws.lambda_max_concurrency,
        opensearch_endpoint: url("aws.opensearch.endpoint", &aws.opensearch_endpoint)?,
        glue_endpoint: url("aws.glue.endpoint", &aws.glue_endpoint)?,
        allowed_destinations: AllowList::parse(&aws.firehose_destinations)?,
        key_file: aws.secret_keys.clone(),
        volumes,
        memory_bytes: aws.firehose_memory_bytes,
    })
}
