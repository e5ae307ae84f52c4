//! One entry of `flows`.

use std::fmt;
use std::time::Duration;

use millrace_metadata::names::escape_controls;

use super::conversions;
use super::endpoint::{Endpoint, Endpoints};
use super::section::Section;
use crate::convert::{Conversion, Quoting};
use crate::pattern;
use crate::split::Splitter;
use crate::tail::FilePattern;

/// The length of the partition keys that the agent generates.
const KEY_BYTES: usize = 32;
/// Bounds the memory of a flow. A larger `maxBufferSizeBytes` is accepted and has this effect.
const MAX_BATCH_BYTES: u64 = 960 << 10;
const MAX_RECORDS_PER_CALL: u64 = 500;
const MAX_RECORDS_PER_PRODUCE: u64 = 10_000;
const MAX_TERMINATOR_BYTES: usize = 1024;

#[derive(Clone)]
pub enum Destination {
    Stream(String, Endpoint),
    DeliveryStream(String, Endpoint),
    Topic(String),
}

impl Destination {
    /// The most data that one record may have.
    pub fn max_record_bytes(&self) -> usize {
        match self {
            Destination::Stream(..) => (1 << 20) - KEY_BYTES,
            Destination::DeliveryStream(..) => 1_024_000,
            // With its key and the batch header, this fits Kafka's default `max.message.bytes`.
            Destination::Topic(_) => 1_048_000,
        }
    }

    fn read(section: &mut Section, endpoints: &Endpoints) -> Result<Destination, String> {
        let names = (section.text("kinesisStream")?, section.text("deliveryStream")?, section.text("topic")?);
        let endpoint =
            |key, endpoint: &Result<Endpoint, String>| endpoint.clone().map_err(|why| section.error(key, why));
        match names {
            (Some(name), None, None) => Ok(Destination::Stream(name, endpoint("kinesisStream", &endpoints.kinesis)?)),
            (None, Some(name), None) => {
                Ok(Destination::DeliveryStream(name, endpoint("deliveryStream", &endpoints.firehose)?))
            }
            (None, None, Some(name)) => Ok(Destination::Topic(name)),
            _ => Err(section.error("kinesisStream,", "deliveryStream or topic: set exactly one of them")),
        }
    }
}

/// Checkpoints and metric labels contain this form.
impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Destination::Stream(name, _) => write!(f, "kinesis:{name}"),
            Destination::DeliveryStream(name, _) => write!(f, "firehose:{name}"),
            Destination::Topic(name) => write!(f, "topic:{name}"),
        }
    }
}

/// `partitionKeyOption`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionKey {
    Random,
    /// The MD5 digest of the data, in hexadecimal.
    Deterministic,
}

#[derive(Clone)]
pub struct Flow {
    pub pattern: FilePattern,
    pub destination: Destination,
    pub(crate) partition_key: PartitionKey,
    /// `initialPosition` is `START_OF_FILE`.
    pub(crate) from_start: bool,
    pub(crate) header_lines: u32,
    pub(crate) splitter: Splitter,
    pub(crate) footer: Option<regex::bytes::Regex>,
    pub(crate) conversions: Vec<Conversion>,
    /// `onConversionError` is `SEND`.
    pub(crate) send_unconverted: bool,
    pub(crate) terminator: Vec<u8>,
    /// Lines are joined into records of up to this size. 0 turns that off.
    pub(crate) aggregate_bytes: usize,
    pub(crate) max_batch_records: usize,
    pub(crate) max_batch_bytes: usize,
    pub(crate) max_batch_age: Duration,
    pub(crate) poll_interval: Duration,
    pub(crate) partial_line_timeout: Option<Duration>,
    pub(crate) initial_backoff: Duration,
    pub(crate) max_backoff: Duration,
}

impl Flow {
    /// Identifies the flow in the checkpoint file: its destination and its file pattern.
    pub(crate) fn id(&self) -> (String, String) {
        (self.destination.to_string(), self.pattern.to_string())
    }

    pub(super) fn read(
        section: &mut Section,
        endpoints: &Endpoints,
        ignored: &mut Vec<String>,
    ) -> Result<Flow, String> {
        let text = section.text("filePattern")?.ok_or_else(|| section.error("filePattern", "is missing"))?;
        let pattern = FilePattern::new(&text);
        let pattern =
            pattern.map_err(|why| section.error("filePattern", format!("{}: {why}", escape_controls(&text))))?;
        let destination = Destination::read(section, endpoints)?;
        let (max_records, default_age) = match destination {
            Destination::Topic(_) => (MAX_RECORDS_PER_PRODUCE, Duration::from_millis(100)),
            _ => (MAX_RECORDS_PER_CALL, Duration::from_secs(60)),
        };
        let conversions = conversions::read(section, ignored)?;

        let splitter = match (regex(section, "multiLineStartPattern", "")?, conversions.first()) {
            (Some(start), _) => Splitter::StartPattern(start),
            (None, Some(Conversion::Csv { dialect, .. })) if dialect.quoting == Quoting::Full => {
                Splitter::Csv(dialect.clone())
            }
            (None, _) => Splitter::Lines,
        };

        let terminator = section.text_or_empty("truncatedRecordTerminator")?.unwrap_or_else(|| "\n".to_owned());
        if terminator.len() > MAX_TERMINATOR_BYTES {
            return Err(section.error("truncatedRecordTerminator", format!("is over {MAX_TERMINATOR_BYTES} bytes")));
        }

        let keys = [("RANDOM", PartitionKey::Random), ("DETERMINISTIC", PartitionKey::Deterministic)];
        let positions = [("START_OF_FILE", true), ("END_OF_FILE", false)];
        let aggregate_bytes = section.number("aggregatedRecordSizeBytes", 0..=destination.max_record_bytes() as u64)?;
        let batch_bytes = section.number("maxBufferSizeBytes", 1..=10 << 20)?.unwrap_or(MAX_BATCH_BYTES);
        let mut millis = |key, default| {
            Ok::<_, String>(
                section.millis(key)?.unwrap_or(Duration::from_millis(default)).max(Duration::from_millis(1)),
            )
        };

        Ok(Flow {
            poll_interval: millis("minTimeBetweenFilePollsMillis", 100)?,
            initial_backoff: millis("retryInitialBackoffMillis", 100)?,
            max_backoff: millis("retryMaxBackoffMillis", 10_000)?,
            partition_key: section.choice("partitionKeyOption", &keys)?.unwrap_or(PartitionKey::Random),
            from_start: section.choice("initialPosition", &positions)?.unwrap_or(false),
            header_lines: section.number("skipHeaderLines", 0..=u64::from(u32::MAX))?.unwrap_or(0) as u32,
            footer: regex(section, "fileFooterPattern", r"\z")?,
            send_unconverted: section.choice("onConversionError", &[("SKIP", false), ("SEND", true)])?.unwrap_or(false),
            terminator: terminator.into_bytes(),
            aggregate_bytes: aggregate_bytes.unwrap_or(0) as usize,
            max_batch_records: section.number("maxBufferSizeRecords", 1..=max_records)?.unwrap_or(max_records) as usize,
            max_batch_bytes: batch_bytes.min(MAX_BATCH_BYTES) as usize,
            max_batch_age: section.millis("maxBufferAgeMillis")?.unwrap_or(default_age),
            partial_line_timeout: section.millis("partialLineTimeoutMillis")?,
            pattern,
            destination,
            splitter,
            conversions,
        })
    }
}

/// A pattern that must match at the start of the text, followed by `end`. Its `$` matches before a line end.
fn regex(section: &mut Section, key: &str, end: &str) -> Result<Option<regex::bytes::Regex>, String> {
    let compile = |java: String| regex::bytes::Regex::new(&format!(r"\A(?mR:{}){end}", pattern::translate(&java)));
    section.text(key)?.map(compile).transpose().map_err(|error| section.error(key, pattern::explain(&error)))
}
