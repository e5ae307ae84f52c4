//! The processors. They run in AWS's order, whatever their order in the configuration: `Decompression`,
//! `CloudWatchLogProcessing`, `RecordDeAggregation`, `Lambda`, `MetadataExtraction`, `AppendDelimiterToRecord`.
//! For Parquet, records with a schema id are decoded after `Lambda`.

pub mod decoding;
pub mod jq;
pub mod lambda;
pub mod lambda_event;
mod parameters;
pub mod query_pool;
pub mod query_worker;
pub mod split;

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use millrace_aws_model::firehose::{ProcessingConfiguration, ProcessorParameterName as Name, ProcessorType};

pub use self::jq::Keys;
use self::jq::Query;
use self::lambda::Lambda;
use self::parameters::Parameters;
use self::split::{SubRecords, Unpacking};
use crate::config_error::ConfigError;
use crate::prefix::{KeySource, Prefix};
use crate::record::{Processed, Record};
use millrace_delivery::failure::Failure;

#[derive(Default)]
pub struct Processors {
    pub unpacking: Unpacking,
    pub lambda: Option<Lambda>,
    /// A valid jq query. Only a worker process runs it.
    pub query: Option<String>,
    /// Appended to each record.
    pub delimiter: Option<Bytes>,
}

impl Processors {
    pub fn new(configuration: Option<&ProcessingConfiguration>) -> Result<Processors, ConfigError> {
        let mut processors = Processors::default();
        let mut seen = BTreeSet::new();
        for processor in configuration.iter().filter(|it| it.enabled).flat_map(|it| &it.processors) {
            let kind = processor.kind;
            let parameters = Parameters::of(processor);
            if !seen.insert(kind) {
                return Err(format!("the processor {kind} is listed twice").into());
            }
            processors.add(kind, &parameters).map_err(|error| format!("processor {kind}: {error}"))?;
        }
        Ok(processors)
    }

    fn add(&mut self, kind: ProcessorType, parameters: &Parameters<'_>) -> Result<(), String> {
        match kind {
            ProcessorType::Decompression => {
                self.unpacking.gzip = parameters.choice(Name::CompressionFormat, &["GZIP"])? == "GZIP"
            }
            ProcessorType::CloudWatchLogProcessing => {
                self.unpacking.log_messages =
                    parameters.choice(Name::DataMessageExtraction, &["false", "true"])? == "true";
            }
            ProcessorType::RecordDeAggregation
                if parameters.choice(Name::SubRecordType, &["JSON", "DELIMITED"])? == "JSON" =>
            {
                self.unpacking.sub_records = Some(SubRecords::Json);
            }
            ProcessorType::RecordDeAggregation => {
                let delimiter = STANDARD.decode(parameters.required(Name::Delimiter)?);
                let delimiter = delimiter.map_err(|_| "Delimiter must be base64, such as Cg== for a line feed")?;
                self.unpacking.sub_records = Some(SubRecords::Delimited(delimiter));
            }
            ProcessorType::Lambda => self.lambda = Some(Lambda::new(parameters)?),
            ProcessorType::MetadataExtraction => {
                parameters.choice(Name::JsonParsingEngine, &["JQ-1.6"])?;
                let code = parameters.required(Name::MetadataExtractionQuery)?;
                Query::check(code)?;
                self.query = Some(code.to_owned());
            }
            ProcessorType::AppendDelimiterToRecord => {
                let delimiter = parameters.get(Name::Delimiter).filter(|text| *text != "Cg==").unwrap_or("\n");
                self.delimiter = Some(delimiter.replace("\\n", "\n").replace("\\r", "\r").replace("\\t", "\t").into());
            }
        }

        Ok(())
    }

    /// Whether the output can be much larger than the input, or differ between runs. It is then staged.
    pub fn need_staging(&self) -> bool {
        self.unpacking != Unpacking::default() || self.lambda.is_some() || self.query.is_some()
    }

    /// What [`Processors::finish`] adds to each record.
    pub fn added_bytes(&self) -> usize {
        self.delimiter.as_ref().map_or(0, Bytes::len)
    }

    /// The steps after Lambda and the query, which returned these keys.
    pub fn finish(
        &self,
        mut record: Record,
        lambda_keys: &Keys,
        query_keys: Result<Keys, String>,
        prefix: &Prefix,
    ) -> Processed {
        match query_keys.and_then(|query_keys| partition_keys(lambda_keys, &query_keys, prefix)) {
            Ok(keys) => {
                if let Some(delimiter) = &self.delimiter {
                    record.data = [&record.data[..], delimiter].concat().into();
                }
                Processed::Ok(record, keys)
            }
            Err(why) => {
                let failure = Failure::permanent("DynamicPartitioning.MetadataExtractionFailed", why);
                Processed::Failed(record.into_error(&failure, 1, None))
            }
        }
    }
}

fn partition_keys(lambda_keys: &Keys, query_keys: &Keys, prefix: &Prefix) -> Result<Vec<String>, String> {
    let value = |(source, name): (KeySource, &str)| {
        let keys = if source == KeySource::Query { query_keys } else { lambda_keys };
        let missing = || format!("the partition key {name} is missing, or not a string, number or boolean");
        keys.get(name).cloned().ok_or_else(missing)
    };
    let keys = prefix.keys().map(value).collect::<Result<Vec<_>, _>>()?;
    if !keys.is_empty() {
        prefix.check(&keys)?;
    }
    Ok(keys)
}
