//! Builds the S3 objects of one buffer. The result depends only on the plan and the records.

use std::collections::BTreeMap;

use crate::config::pipeline::{Pipeline, Target};
use crate::failure::Failure;
use crate::format::layout::{Naming, Object};
use crate::record::{Processed, Record};

#[derive(Default)]
pub struct Output {
    /// One for each combination of partition keys.
    pub data: Vec<Object>,
    pub errors: Vec<Object>,
    /// The records for an endpoint, which has no data objects.
    pub records: Vec<Record>,
    /// The number and the bytes of the records in `data`.
    pub delivered: (usize, usize),
    /// The number of records in `errors`.
    pub failed: usize,
}

/// The number and the bytes of records.
pub fn volume(records: &[Record]) -> (usize, usize) {
    (records.len(), records.iter().map(|record| record.data.len()).sum())
}

pub fn build(
    pipeline: &Pipeline,
    naming: &Naming,
    schema: Option<&str>,
    input: Vec<Processed>,
) -> Result<Output, Failure> {
    let (mut partitions, mut unprocessed, mut unconverted) = (BTreeMap::<_, Vec<_>>::new(), Vec::new(), Vec::new());
    for processed in input {
        match processed {
            Processed::Ok(record, keys) => partitions.entry(keys).or_default().push(record),
            Processed::Failed(record) => unprocessed.push(record),
        }
    }
    let (layout, mut output) = (&pipeline.s3, Output::default());
    for (keys, mut records) in partitions {
        let object = match &pipeline.target {
            Target::Endpoint(_) => {
                output.records.append(&mut records);
                continue;
            }
            Target::S3(Some(conversion)) => {
                let converted = conversion.convert(schema, &mut records)?;
                unconverted.extend(converted.failed);
                converted.file.map(|file| (volume(&records), layout.parquet(naming, &keys, file)))
            }
            Target::S3(None) | Target::Redshift(_) => Some((volume(&records), layout.data(naming, &keys, records)?)),
        };
        if let Some(((count, bytes), object)) = object {
            output.delivered = (output.delivered.0 + count, output.delivered.1 + bytes);
            output.data.push(object);
        }
    }
    for (error_type, records) in [("processing-failed", unprocessed), ("format-conversion-failed", unconverted)] {
        if !records.is_empty() {
            output.failed += records.len();
            output.errors.push(layout.errors(naming, error_type, records)?);
        }
    }
    Ok(output)
}
