//! A destination in the form that deliveries use, and the rules that span several members.

use std::time::Duration;

use millrace_aws_model::firehose::{
    ElasticsearchS3BackupMode, HttpEndpointS3BackupMode, ProcessingConfiguration, S3BackupMode,
    S3DestinationConfiguration, SecretsManagerConfiguration, SplunkS3BackupMode,
};
use millrace_delivery::buckets::LOCAL_KMS;
use millrace_delivery::settings::Settings;

use super::destination::{Destination, plain_s3};
use crate::config_error::ConfigError;
use crate::destination::Endpoint;
use crate::destination::http::Http;
use crate::destination::opensearch::OpenSearch;
use crate::destination::redshift::Redshift;
use crate::destination::splunk::Splunk;
use crate::format::compression::Compression;
use crate::format::layout::Layout;
use crate::format::parquet::Conversion;
use crate::prefix::KeySource;
use crate::process::Processors;

const MIB: usize = 1024 * 1024;

pub enum Target {
    /// With a conversion, objects are Parquet files.
    S3(Option<Conversion>),
    /// Loads the objects that were written to S3.
    Redshift(Redshift),
    Endpoint(Endpoint),
}

impl Target {
    fn new(destination: &Destination) -> Result<Target, ConfigError> {
        Ok(match destination {
            Destination::ExtendedS3(s3) => {
                let conversion = s3.data_format_conversion_configuration.as_ref().filter(|it| it.enabled);
                Target::S3(conversion.map(Conversion::new).transpose()?)
            }
            Destination::Redshift(redshift) => Target::Redshift(Redshift::new(redshift)?),
            Destination::Elasticsearch(search) => {
                Target::Endpoint(Endpoint::OpenSearch(OpenSearch::new(search, true)?))
            }
            Destination::Amazonopensearchservice(search) => {
                Target::Endpoint(Endpoint::OpenSearch(OpenSearch::new(search, false)?))
            }
            Destination::Splunk(splunk) => Target::Endpoint(Endpoint::Splunk(Splunk::new(splunk)?)),
            Destination::HttpEndpoint(http) => Target::Endpoint(Endpoint::Http(Http::new(http)?)),
        })
    }
}

/// What each kind of destination configures in its own members.
struct Common<'a> {
    s3: S3DestinationConfiguration,
    backup: Option<&'a S3DestinationConfiguration>,
    buffer_mib: usize,
    buffer_seconds: u64,
    retry_seconds: u64,
    processing: Option<&'a ProcessingConfiguration>,
    secrets_manager: Option<&'a SecretsManagerConfiguration>,
}

impl Common<'_> {
    fn of(destination: &Destination) -> Result<Common<'_>, ConfigError> {
        Ok(match destination {
            Destination::ExtendedS3(extended) => {
                let s3 = plain_s3(extended);
                Common {
                    backup: separate_backup(extended.s3_backup_mode, extended.s3_backup_configuration.as_ref())?,
                    buffer_mib: s3.buffering_hints.size_in_mbs,
                    buffer_seconds: s3.buffering_hints.interval_in_seconds,
                    retry_seconds: 0,
                    processing: extended.processing_configuration.as_ref(),
                    secrets_manager: None,
                    s3,
                }
            }
            Destination::Redshift(redshift) => Common {
                s3: redshift.s3_configuration.clone(),
                backup: separate_backup(redshift.s3_backup_mode, redshift.s3_backup_configuration.as_ref())?,
                buffer_mib: redshift.s3_configuration.buffering_hints.size_in_mbs,
                buffer_seconds: redshift.s3_configuration.buffering_hints.interval_in_seconds,
                retry_seconds: redshift.retry_options.duration_in_seconds,
                processing: redshift.processing_configuration.as_ref(),
                secrets_manager: redshift.secrets_manager_configuration.as_ref(),
            },
            Destination::Elasticsearch(search) | Destination::Amazonopensearchservice(search) => Common {
                s3: search.s3_configuration.clone(),
                backup: (search.s3_backup_mode == ElasticsearchS3BackupMode::AllDocuments)
                    .then_some(&search.s3_configuration),
                buffer_mib: search.buffering_hints.size_in_mbs,
                buffer_seconds: search.buffering_hints.interval_in_seconds,
                retry_seconds: search.retry_options.duration_in_seconds,
                processing: search.processing_configuration.as_ref(),
                secrets_manager: None,
            },
            Destination::Splunk(splunk) => Common {
                s3: splunk.s3_configuration.clone(),
                backup: (splunk.s3_backup_mode == SplunkS3BackupMode::AllEvents).then_some(&splunk.s3_configuration),
                buffer_mib: splunk.buffering_hints.size_in_mbs,
                buffer_seconds: splunk.buffering_hints.interval_in_seconds,
                retry_seconds: splunk.retry_options.duration_in_seconds,
                processing: splunk.processing_configuration.as_ref(),
                secrets_manager: splunk.secrets_manager_configuration.as_ref(),
            },
            Destination::HttpEndpoint(http) => Common {
                s3: http.s3_configuration.clone(),
                backup: (http.s3_backup_mode == HttpEndpointS3BackupMode::AllData).then_some(&http.s3_configuration),
                buffer_mib: http.buffering_hints.size_in_mbs,
                buffer_seconds: http.buffering_hints.interval_in_seconds,
                retry_seconds: http.retry_options.duration_in_seconds,
                processing: http.processing_configuration.as_ref(),
                secrets_manager: http.secrets_manager_configuration.as_ref(),
            },
        })
    }
}

fn separate_backup(
    mode: S3BackupMode,
    backup: Option<&S3DestinationConfiguration>,
) -> Result<Option<&S3DestinationConfiguration>, ConfigError> {
    match mode {
        S3BackupMode::Disabled => Ok(None),
        S3BackupMode::Enabled => Ok(Some(backup.ok_or("S3BackupMode Enabled requires S3BackupConfiguration")?)),
    }
}

pub struct Pipeline {
    pub buffer_bytes: usize,
    pub buffer_interval: Duration,
    pub processors: Processors,
    pub target: Target,
    /// How long a destination other than S3 is retried before the records go to the error prefix.
    pub retry_duration: Duration,
    /// Receives error records, and the data of S3 and Redshift destinations.
    pub s3: Layout,
    /// Receives the source records.
    pub backup: Option<Layout>,
}

impl Pipeline {
    /// `name` and `version` are the delivery stream's.
    pub fn new(destination: &Destination, name: &str, version: u64) -> Result<Pipeline, ConfigError> {
        let common = Common::of(destination)?;
        if common.secrets_manager.is_some_and(|it| it.enabled) {
            return Err("SecretsManagerConfiguration is not supported: put the secret in the configuration".into());
        }

        let extended = if let Destination::ExtendedS3(s3) = destination { Some(&**s3) } else { None };
        let pipeline = Pipeline {
            backup: common.backup.map(|backup| Layout::new(backup, None, name, version)).transpose()?,
            target: Target::new(destination)?,
            buffer_bytes: common.buffer_mib * MIB,
            buffer_interval: Duration::from_secs(common.buffer_seconds),
            processors: Processors::new(common.processing)?,
            retry_duration: Duration::from_secs(common.retry_seconds),
            s3: Layout::new(&common.s3, extended, name, version)?,
        };

        let partitioning = extended.and_then(|s3| s3.dynamic_partitioning_configuration.as_ref());
        pipeline.check_partitioning(partitioning.is_some_and(|it| it.enabled))?;
        pipeline.check_compression()?;
        Ok(pipeline)
    }

    fn check_partitioning(&self, enabled: bool) -> Result<(), ConfigError> {
        let uses = |wanted| self.s3.prefix.keys().any(|(source, _)| source == wanted);
        let query = uses(KeySource::Query);
        let lambda = uses(KeySource::Lambda);
        let problem = if self.backup.as_ref().is_some_and(|backup| backup.prefix.keys().next().is_some()) {
            "the Prefix of a backup cannot contain partition keys"
        } else if enabled && !query && !lambda {
            "dynamic partitioning requires a Prefix with partitionKeyFromQuery or partitionKeyFromLambda"
        } else if !enabled && (query || lambda || self.processors.query.is_some()) {
            "partition keys and MetadataExtraction require an S3 destination with DynamicPartitioningConfiguration"
        } else if query && self.processors.query.is_none() {
            "partitionKeyFromQuery requires an enabled MetadataExtraction processor"
        } else if lambda && self.processors.lambda.is_none() {
            "partitionKeyFromLambda requires an enabled Lambda processor"
        } else {
            return Ok(());
        };

        Err(problem.into())
    }

    fn check_compression(&self) -> Result<(), ConfigError> {
        match (&self.target, self.s3.compression) {
            (_, Compression::None) | (Target::Redshift(_), Compression::Gzip) => Ok(()),
            (Target::S3(None) | Target::Endpoint(_), _) => Ok(()),
            (Target::S3(Some(_)), _) => {
                Err("format conversion requires CompressionFormat UNCOMPRESSED; set Compression in ParquetSerDe".into())
            }
            (Target::Redshift(_), _) => Err("Redshift requires CompressionFormat UNCOMPRESSED or GZIP".into()),
        }
    }

    pub fn uses_kms(&self) -> bool {
        self.backup.iter().chain([&self.s3]).any(|layout| layout.bucket.kms_key_arn.is_some())
    }

    /// Checks that this broker's settings permit the pipeline. Deliveries check again for each request.
    pub fn check_settings(&self, settings: &Settings) -> Result<(), String> {
        if self.uses_kms() && settings.s3_endpoint.is_none() {
            settings.volumes.accept(LOCAL_KMS).map_err(|error| error.message)?;
        }
        if let Some(lambda) = &self.processors.lambda {
            lambda.url(settings)?;
        }
        match &self.target {
            Target::S3(conversion) => conversion.as_ref().map_or(Ok(()), |it| it.check_settings(settings)),
            Target::Redshift(redshift) => settings.allowed_destinations.check(&redshift.address),
            Target::Endpoint(endpoint) => endpoint.check_settings(settings),
        }
    }
}
