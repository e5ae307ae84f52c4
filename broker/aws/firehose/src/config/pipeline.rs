//! A destination in the form that deliveries use, and the rules that span several members.

use std::time::Duration;

use serde_json::Value;

use super::destination::{Destination, Kind};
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
use crate::settings::Settings;
use crate::shape::Members;

const MIB: usize = 1024 * 1024;

pub enum Target {
    /// With a conversion, objects are Parquet files.
    S3(Option<Conversion>),
    /// Loads the objects that were written to S3.
    Redshift(Redshift),
    Endpoint(Endpoint),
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
    pub fn new(destination: &Destination, name: &str, version: u64) -> Result<Pipeline, String> {
        let Destination { kind, members } = destination;
        if members["SecretsManagerConfiguration"]["Enabled"] == true {
            return Err("SecretsManagerConfiguration is not supported: put the secret in the configuration".to_owned());
        }

        let s3 = if *kind == Kind::ExtendedS3 { members } else { &members["S3Configuration"] };
        let layout = |members: &Value| Layout::new(members, name, version);
        let backup = match members.text("S3BackupMode") {
            "Enabled" if members["S3BackupConfiguration"].is_null() => {
                return Err("S3BackupMode Enabled requires S3BackupConfiguration".to_owned());
            }
            "Enabled" => Some(layout(&members["S3BackupConfiguration"])?),
            "AllDocuments" | "AllEvents" | "AllData" => Some(layout(s3)?),
            _ => None,
        };

        let target = match kind {
            Kind::ExtendedS3 => Target::S3(Conversion::new(&members["DataFormatConversionConfiguration"])?),
            Kind::Redshift => Target::Redshift(Redshift::new(members)?),
            Kind::Elasticsearch => Target::Endpoint(Endpoint::OpenSearch(OpenSearch::new(members, true)?)),
            Kind::Amazonopensearchservice => Target::Endpoint(Endpoint::OpenSearch(OpenSearch::new(members, false)?)),
            Kind::Splunk => Target::Endpoint(Endpoint::Splunk(Splunk::new(members)?)),
            Kind::HttpEndpoint => Target::Endpoint(Endpoint::Http(Http::new(members)?)),
        };

        let hints = members.get("BufferingHints").unwrap_or(&s3["BufferingHints"]);
        let pipeline = Pipeline {
            buffer_bytes: hints.number("SizeInMBs") as usize * MIB,
            buffer_interval: Duration::from_secs(hints.number("IntervalInSeconds")),
            processors: Processors::new(&members["ProcessingConfiguration"])?,
            target,
            retry_duration: Duration::from_secs(members["RetryOptions"].number("DurationInSeconds")),
            s3: layout(s3)?,
            backup,
        };

        pipeline.check_partitioning(members["DynamicPartitioningConfiguration"]["Enabled"] == true)?;
        pipeline.check_compression()?;
        Ok(pipeline)
    }

    fn check_partitioning(&self, enabled: bool) -> Result<(), String> {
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

        Err(problem.to_owned())
    }

    fn check_compression(&self) -> Result<(), String> {
        match (&self.target, self.s3.compression) {
            (_, Compression::None) | (Target::Redshift(_), Compression::Gzip) => Ok(()),
            (Target::S3(None) | Target::Endpoint(_), _) => Ok(()),
            (Target::S3(Some(_)), _) => {
                Err("format conversion requires CompressionFormat UNCOMPRESSED; set Compression in ParquetSerDe".into())
            }
            (Target::Redshift(_), _) => Err("Redshift requires CompressionFormat UNCOMPRESSED or GZIP".into()),
        }
    }

    /// Checks that this broker's settings permit the pipeline. Deliveries check again for each request.
    pub fn check_settings(&self, settings: &Settings) -> Result<(), String> {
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
