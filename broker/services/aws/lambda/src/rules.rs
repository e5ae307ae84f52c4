//! A mapping's configuration in the form that its delivery uses.

use std::time::Duration;

use millrace_aws::Location;
use millrace_aws_model::lambda::{EventSourceMappingConfiguration, FunctionResponseType};
use millrace_delivery::function::Function;
use millrace_metadata::names::validate_topic_name;

use crate::documents::Mapping;
use crate::filter::{Expectation, Pattern, PatternError};

/// As in AWS, until the user sets a window.
const KAFKA_BATCHING_WINDOW: Duration = Duration::from_millis(500);
/// As in AWS, for a topic with a failure destination and unlimited retries.
const KAFKA_RETRIES_BEFORE_DESTINATION: u32 = 10;
const MIN_RECORD_AGE_SECONDS: i64 = 60;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    #[error("FunctionName must be a function's name or ARN.")]
    Function,
    #[error(transparent)]
    Pattern(#[from] PatternError),
    #[error("Invalid filter pattern definition: for a stream, data must be an object that matches JSON.")]
    TextPattern,
    #[error("MaximumRecordAgeInSeconds must be -1, or at least {MIN_RECORD_AGE_SECONDS}.")]
    RecordAge,
    #[error("A tumbling window needs a Kinesis stream, and a ParallelizationFactor of 1.")]
    Window,
    #[error(
        "OnFailure must be a bucket, as arn:aws:s3:::NAME without a prefix, or a topic, as kafka://NAME. \
         SQS and SNS are not served."
    )]
    Destination,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    Bucket(String),
    Topic(String),
}

impl Destination {
    pub fn of(configuration: &EventSourceMappingConfiguration) -> Result<Option<Destination>, RulesError> {
        let given =
            configuration.destination_config.as_ref().and_then(|it| it.on_failure.as_ref()?.destination.as_deref());
        let Some(given) = given else { return Ok(None) };
        let is_bucket = |name: &&str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric()) && millrace_aws::check_name(name, 255).is_ok()
        };

        let topic = given.strip_prefix("kafka://").filter(|name| validate_topic_name(name).is_ok());
        let bucket = Location::resource("s3", given).filter(is_bucket);
        match (topic, bucket) {
            (Some(topic), _) => Ok(Some(Destination::Topic(topic.to_owned()))),
            (_, Some(bucket)) => Ok(Some(Destination::Bucket(bucket.to_owned()))),
            (None, None) => Err(RulesError::Destination),
        }
    }
}

pub struct Rules {
    pub mapping: Mapping,
    pub function: Function,
    pub batch_size: usize,
    pub batching_window: Duration,
    /// `ParallelizationFactor`.
    pub lanes: usize,
    /// A record must match one, unless there are none.
    pub filters: Vec<Pattern>,
    pub max_retries: Option<u32>,
    pub max_age_ms: Option<i64>,
    pub bisects: bool,
    pub reports_item_failures: bool,
    pub tumbling_ms: Option<i64>,
    pub destination: Option<Destination>,
}

impl Rules {
    pub fn new(mapping: Mapping) -> Result<Rules, RulesError> {
        let given = &mapping.configuration;
        let is_kafka = mapping.kafka_topic().is_some();
        let lanes = given.parallelization_factor.unwrap_or(1);
        let destination = Destination::of(given)?;

        let patterns = given.filter_criteria.iter().flat_map(|criteria| criteria.filters.iter().flatten());
        let filters = patterns.map(|filter| Pattern::parse(filter.pattern.as_deref().unwrap_or_default()));
        let filters = filters.collect::<Result<Vec<_>, _>>()?;
        if !is_kafka && filters.iter().any(|pattern| pattern.expects("data", Expectation::Text)) {
            return Err(RulesError::TextPattern);
        }

        let max_age = given.maximum_record_age_in_seconds.filter(|seconds| *seconds >= 0);
        if max_age.is_some_and(|seconds| seconds < MIN_RECORD_AGE_SECONDS) {
            return Err(RulesError::RecordAge);
        }
        let tumbling = given.tumbling_window_in_seconds.filter(|seconds| *seconds > 0);
        if tumbling.is_some() && (is_kafka || lanes > 1) {
            return Err(RulesError::Window);
        }

        let default_window = if is_kafka { KAFKA_BATCHING_WINDOW } else { Duration::ZERO };
        let default_retries = (is_kafka && destination.is_some()).then_some(KAFKA_RETRIES_BEFORE_DESTINATION);
        let reports = |kinds: &Vec<_>| kinds.contains(&FunctionResponseType::ReportBatchItemFailures);
        Ok(Rules {
            function: mapping.function().ok_or(RulesError::Function)?,
            batch_size: given.batch_size.unwrap_or(1),
            batching_window: given
                .maximum_batching_window_in_seconds
                .map_or(default_window, |it| Duration::from_secs(it.unsigned_abs())),
            lanes,
            filters,
            max_retries: given.maximum_retry_attempts.and_then(|count| count.try_into().ok()).or(default_retries),
            max_age_ms: max_age.map(|seconds| seconds * 1000),
            bisects: given.bisect_batch_on_function_error == Some(true),
            reports_item_failures: given.function_response_types.as_ref().is_some_and(reports),
            tumbling_ms: tumbling.map(|seconds| seconds * 1000),
            destination,
            mapping,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn rules(settings: &Value) -> Result<Rules, RulesError> {
        let mut configuration: EventSourceMappingConfiguration = serde_json::from_str(&settings.to_string()).unwrap();
        configuration.function_arn = Some("arn:aws:lambda:r:1:function:f".to_owned());

        let tags = Default::default();
        Rules::new(Mapping {
            creator: None,
            configuration,
            is_enabled: true,
            is_function_local: true,
            topic: String::new(),
            tags,
        })
    }

    fn on_failure(destination: &str) -> Value {
        json!({ "OnFailure": { "Destination": destination } })
    }

    #[test]
    fn settings_are_checked_together() {
        let cases = [
            (json!({ "MaximumRecordAgeInSeconds": -1 }), None),
            (json!({ "MaximumRecordAgeInSeconds": 59 }), Some(RulesError::RecordAge)),
            (json!({ "MaximumRecordAgeInSeconds": 60 }), None),
            (json!({ "TumblingWindowInSeconds": 1 }), None),
            (json!({ "TumblingWindowInSeconds": 0, "ParallelizationFactor": 2 }), None),
            (json!({ "TumblingWindowInSeconds": 1, "ParallelizationFactor": 2 }), Some(RulesError::Window)),
            (json!({ "TumblingWindowInSeconds": 1, "Topics": ["t"] }), Some(RulesError::Window)),
            (
                json!({ "FilterCriteria": { "Filters": [{ "Pattern": r#"{"data": ["a"]}"# }] } }),
                Some(RulesError::TextPattern),
            ),
        ];

        for (settings, expected) in cases {
            assert_eq!(rules(&settings).err(), expected, "{settings}");
        }
    }

    #[test]
    fn a_destination_is_a_whole_bucket_or_a_topic() {
        let cases = [
            ("arn:aws:s3:::failed", Some(Destination::Bucket("failed".to_owned()))),
            ("kafka://failed", Some(Destination::Topic("failed".to_owned()))),
            ("arn:aws:s3:::failed/prefix", None),
            ("arn:aws:s3:::..", None),
            ("kafka://a b", None),
            ("arn:aws:sqs:r:1:failed", None),
        ];

        for (given, expected) in cases {
            let found = rules(&json!({ "DestinationConfig": on_failure(given) })).map(|it| it.destination.unwrap());
            assert_eq!(found, expected.ok_or(RulesError::Destination), "{given}");
        }
    }

    #[test]
    fn a_topic_has_its_own_default_window_and_retries() {
        let failed = on_failure("kafka://failed");
        let cases = [
            (json!({ "DestinationConfig": failed }), 0, None),
            (json!({ "Topics": ["t"] }), 500, None),
            (json!({ "Topics": ["t"], "MaximumBatchingWindowInSeconds": 0 }), 0, None),
            (json!({ "Topics": ["t"], "DestinationConfig": failed, "MaximumRetryAttempts": -1 }), 500, Some(10)),
            (json!({ "Topics": ["t"], "DestinationConfig": failed, "MaximumRetryAttempts": 0 }), 500, Some(0)),
        ];

        for (settings, window_ms, retries) in cases {
            let found = rules(&settings).unwrap();
            assert_eq!((found.batching_window.as_millis(), found.max_retries), (window_ms, retries), "{settings}");
        }
    }
}
