//! Builds the S3 objects of one buffer. The result depends only on the plan and the records.

use std::collections::BTreeMap;

use millrace_delivery::buckets::Object;
use millrace_delivery::failure::Failure;

use super::buffering::MAX_PARTITIONS;
use crate::config::pipeline::{Pipeline, Target};
use crate::format::layout::Naming;
use crate::format::parquet::PlannedColumns;
use crate::record::{Processed, Record};

#[derive(Default)]
pub struct Output {
    /// One for each combination of partition keys.
    pub data: Vec<Object>,
    pub errors: Vec<Object>,
    /// The records for an endpoint, which has no data objects.
    pub records: Vec<Record>,
    /// The records in `data`.
    pub delivered: Volume,
    /// The number of records in `errors`.
    pub failed: usize,
}

#[derive(Clone, Copy, Default)]
pub struct Volume {
    pub records: usize,
    pub bytes: usize,
}

impl Volume {
    pub fn of(records: &[Record]) -> Volume {
        Volume { records: records.len(), bytes: records.iter().map(|record| record.data.len()).sum() }
    }
}

pub fn build(
    pipeline: &Pipeline,
    naming: &Naming,
    columns: &PlannedColumns,
    input: Vec<Processed>,
) -> Result<Output, Failure> {
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    let mut unprocessed = Vec::new();
    let mut unconverted = Vec::new();
    let mut undecompressed = Vec::new();
    let mut excess = Vec::new();

    for processed in input {
        match processed {
            Processed::Ok(record, keys) if partitions.len() >= MAX_PARTITIONS && !partitions.contains_key(&keys) => {
                let why = format!(
                    "the buffer already has {MAX_PARTITIONS} partitions; use keys with fewer values, or a smaller buffer"
                );
                let failure = Failure::permanent("DynamicPartitioning.ActivePartitionsExceeded", why);
                excess.push(record.into_error(&failure, 1, None));
            }
            Processed::Ok(record, keys) => partitions.entry(keys).or_default().push(record),
            Processed::Failed(record) => unprocessed.push(record),
            Processed::Unconverted(record) => unconverted.push(record),
            Processed::Undecompressed(record) => undecompressed.push(record),
        }
    }

    let layout = &pipeline.s3;
    let mut output = Output::default();
    for (keys, mut records) in partitions {
        let object = match &pipeline.target {
            Target::Endpoint(_) => {
                output.records.append(&mut records);
                continue;
            }
            Target::S3(Some(conversion)) => {
                let converted = conversion.convert(columns, &mut records)?;
                unconverted.extend(converted.failed);
                converted.file.map(|file| (Volume::of(&records), layout.parquet(naming, &keys, file)))
            }
            Target::S3(None) | Target::Redshift(_) => {
                Some((Volume::of(&records), layout.data(naming, &keys, records)?))
            }
        };

        if let Some((volume, object)) = object {
            output.delivered.records += volume.records;
            output.delivered.bytes += volume.bytes;
            output.data.push(object);
        }
    }

    let failed = [
        ("processing-failed", unprocessed),
        ("format-conversion-failed", unconverted),
        ("decompression-failed", undecompressed),
        ("activePartitionExceeded", excess),
    ];
    for (error_type, records) in failed {
        if !records.is_empty() {
            output.failed += records.len();
            output.errors.push(layout.errors(naming, error_type, records)?);
        }
    }
    Ok(output)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::destination::Destination;

    #[test]
    fn records_beyond_the_partition_limit_go_to_the_error_prefix() {
        let parameters = [("JsonParsingEngine", "JQ-1.6"), ("MetadataExtractionQuery", "{id: .id}")]
            .map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value}));
        let request = json!({"DeliveryStreamName": "stream", "ExtendedS3DestinationConfiguration": {
            "BucketARN": "arn:aws:s3:::bucket",
            "RoleARN": "arn:aws:iam::000000000000:role/firehose",
            "Prefix": "data/!{partitionKeyFromQuery:id}/",
            "ErrorOutputPrefix": "errors/!{firehose:error-output-type}/",
            "DynamicPartitioningConfiguration": {"Enabled": true},
            "ProcessingConfiguration": {"Enabled": true, "Processors": [{"Type": "MetadataExtraction", "Parameters": parameters}]},
        }});
        let request = millrace_aws_model::from_json(request.to_string().as_bytes()).unwrap();
        let pipeline = Pipeline::new(&Destination::create(&request).unwrap(), "stream", 1).unwrap();
        let record = |id: usize| Processed::Ok(Record { data: "x".into(), ..Record::default() }, vec![id.to_string()]);
        let input = (0..MAX_PARTITIONS + 3).chain([0]).map(record).collect();
        let output =
            build(&pipeline, &Naming { seed: String::new(), time: 0 }, &PlannedColumns::default(), input).unwrap();
        assert_eq!(
            (output.data.len(), output.delivered.records, output.failed),
            (MAX_PARTITIONS, MAX_PARTITIONS + 1, 3)
        );
        assert!(output.errors[0].key.starts_with("errors/activePartitionExceeded/"), "{}", output.errors[0].key);
    }
}
