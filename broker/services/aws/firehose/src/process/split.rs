//! The processors before Lambda: decompression, CloudWatch Logs messages and de-aggregation.

use std::io::Read;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use millrace_delivery::failure::Failure;
use serde::Deserialize;

use crate::json;
use crate::record::{Origin, Record};

pub const DECOMPRESSION_FAILED: &str = "Decompression.Failed";
const MAX_DECOMPRESSED_BYTES: usize = 8 * 1024 * 1024;
const MAX_SUB_RECORDS: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubRecords {
    Json,
    Delimited(Vec<u8>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unpacking {
    pub gzip: bool,
    /// Keeps only the messages of a CloudWatch Logs event, one a line.
    pub log_messages: bool,
    pub sub_records: Option<SubRecords>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LogEvents {
    message_type: String,
    log_events: Vec<LogEvent>,
}

#[derive(Deserialize)]
struct LogEvent {
    message: String,
}

impl Unpacking {
    /// The records that `record` contains.
    pub fn apply(&self, record: &Record) -> Result<Vec<Record>, Failure> {
        let mut data = record.data.clone();
        if self.gzip {
            data = decompress(&data).map_err(|why| Failure::permanent(DECOMPRESSION_FAILED, why))?;
        }

        if self.log_messages {
            let invalid = |error| Failure::permanent("CloudWatchLogProcessing.Failed", error);
            let events: LogEvents = serde_json::from_slice(&data).map_err(invalid)?;
            if events.message_type != "DATA_MESSAGE" {
                return Ok(Vec::new());
            }
            data = events.log_events.iter().flat_map(|event| [&event.message, "\n"]).collect::<String>().into();
        }

        let parts = match &self.sub_records {
            None => vec![&data[..]],
            Some(kind) => split(&data, kind).map_err(|why| Failure::permanent("RecordDeAggregation.Failed", why))?,
        };
        let record = |(bytes, part)| Record {
            origin: Origin { part, ..record.origin },
            key: record.key.clone(),
            data: data.slice_ref(bytes),
            // Each part would repeat all the others.
            compressed: (self.gzip && self.sub_records.is_none()).then(|| record.data.clone()),
            encoded: None,
        };
        Ok(parts.into_iter().zip(0..).map(record).collect())
    }
}

fn decompress(data: &[u8]) -> Result<Bytes, String> {
    let mut out = Vec::new();
    let mut decoder = MultiGzDecoder::new(data).take(MAX_DECOMPRESSED_BYTES as u64 + 1);
    if decoder.read_to_end(&mut out).map_err(|error| format!("the record is not GZIP: {error}"))?
        > MAX_DECOMPRESSED_BYTES
    {
        return Err(format!("the record decompresses to more than {MAX_DECOMPRESSED_BYTES} bytes"));
    }
    Ok(out.into())
}

fn split<'a>(data: &'a [u8], kind: &SubRecords) -> Result<Vec<&'a [u8]>, String> {
    let parts: Vec<_> = match kind {
        SubRecords::Json => json::documents(data).take(MAX_SUB_RECORDS + 1).collect::<Result<_, _>>()?,
        SubRecords::Delimited(delimiter) => {
            let mut start = 0;
            let ends = memchr::memmem::find_iter(data, delimiter).chain([data.len()]);
            let parts = ends.map(|end| &data[std::mem::replace(&mut start, end + delimiter.len())..end]);
            parts.filter(|part| !part.is_empty()).take(MAX_SUB_RECORDS + 1).collect()
        }
    };
    if parts.len() > MAX_SUB_RECORDS {
        return Err(format!("the record contains more than {MAX_SUB_RECORDS} records; send fewer in each"));
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::compression::Compression;

    fn apply(unpacking: &Unpacking, data: Vec<u8>) -> Result<Vec<Bytes>, String> {
        let records = unpacking.apply(&Record { data: data.into(), ..Record::default() });
        Ok(records.map_err(|failure| failure.message)?.into_iter().map(|record| record.data).collect())
    }

    #[test]
    fn delimiters_separate_records_and_empty_ones_are_skipped() {
        let unpacking = Unpacking { sub_records: Some(SubRecords::Delimited(b"##".into())), ..Unpacking::default() };
        assert_eq!(apply(&unpacking, b"a####b#c##".into()).unwrap(), ["a", "b#c"]);
        assert!(apply(&unpacking, b"a##".repeat(MAX_SUB_RECORDS + 1)).unwrap_err().contains("more than"));
    }

    #[test]
    fn log_messages_are_extracted_and_control_messages_dropped() {
        let unpacking = Unpacking { gzip: true, log_messages: true, sub_records: None };
        let gzip = |data: Vec<u8>| Compression::Gzip.compress(data, "").unwrap();
        let event = |kind| format!(r#"{{"messageType":"{kind}","logEvents":[{{"message":"a"}},{{"message":"b"}}]}}"#);
        assert_eq!(apply(&unpacking, gzip(event("DATA_MESSAGE").into())).unwrap(), ["a\nb\n"]);
        for half in [r#""\ud83d""#, r#""\ude00 b""#, r#""\ud83d\n""#] {
            let cut = event("DATA_MESSAGE").replace(r#""b""#, half);
            assert!(apply(&unpacking, gzip(cut.into())).is_err(), "{half}");
        }
        let unused = event("DATA_MESSAGE").replace(r#""b""#, r#""b","id":"\ud83d""#);
        assert_eq!(apply(&unpacking, gzip(unused.into())).unwrap(), ["a\nb\n"]);
        assert!(apply(&unpacking, gzip(event("CONTROL_MESSAGE").into())).unwrap().is_empty());
        assert!(apply(&unpacking, gzip(vec![0; MAX_DECOMPRESSED_BYTES + 1])).unwrap_err().contains("more than"));
    }
}
