//! What a function returns: the records that failed, and the state of a tumbling window.

use millrace_client::Record;
use millrace_client::admin::status_text::MappingCode;
use millrace_delivery::failure::Failure;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::event::{Kind, Origin};

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Response<'a> {
    #[serde(borrow)]
    batch_item_failures: Option<&'a RawValue>,
    #[serde(borrow)]
    pub state: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ItemFailure {
    item_identifier: Identifier,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Identifier {
    SequenceNumber(String),
    Kafka { partition: String, offset: i64 },
}

pub fn invalid(why: impl std::fmt::Display) -> Failure {
    Failure::new(MappingCode::InvalidResponse, why)
}

fn unknown(identifier: &Identifier, origin: &Origin) -> Failure {
    let given = match identifier {
        Identifier::SequenceNumber(text) => text.clone(),
        Identifier::Kafka { partition, offset } => format!("{offset} of {partition}"),
    };
    let form = match origin.kind {
        Kind::Stream(..) => "its sequenceNumber",
        Kind::Kafka { .. } => r#"{"partition": "TOPIC-0", "offset": 0}"#,
    };
    invalid(format_args!("batchItemFailures names `{given:.300}`, which is not in the batch; name a record by {form}"))
}

impl<'a> Response<'a> {
    /// An empty body, and JSON that is not an object, have no members.
    pub fn parse(body: &'a [u8]) -> Result<Response<'a>, Failure> {
        let parsed = match body.trim_ascii() {
            [] => Ok(Response::default()),
            [b'{', ..] => serde_json::from_slice(body),
            other => serde_json::from_slice(other).map(|IgnoredAny| Response::default()),
        };
        parsed.map_err(|error| invalid(format_args!("the function's response is not valid JSON: {error}")))
    }

    /// How many records precede the first one that `batchItemFailures` names.
    pub fn accepted(&self, origin: &Origin, batch: &[&Record]) -> Result<usize, Failure> {
        let Some(list) = self.batch_item_failures else { return Ok(batch.len()) };
        let failures: Vec<ItemFailure> = serde_json::from_str(list.get())
            .map_err(|error| invalid(format_args!("batchItemFailures must be a list of itemIdentifier: {error}")))?;

        let name = origin.name();
        let mut accepted = batch.len();
        for failure in failures {
            let offset = match (&failure.item_identifier, &origin.kind) {
                (Identifier::SequenceNumber(text), Kind::Stream(shards, shard)) => {
                    shards.parse_sequence(*shard, text).map(|number| number.offset(false))
                }
                (Identifier::Kafka { partition, offset }, Kind::Kafka { .. }) if *partition == name => Some(*offset),
                _ => None,
            };
            let index = offset.and_then(|offset| batch.binary_search_by_key(&offset, |record| record.offset).ok());
            accepted = accepted.min(index.ok_or_else(|| unknown(&failure.item_identifier, origin))?);
        }
        Ok(accepted)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Of a batch with the offsets 10, 11 and 14 of `t-0`. `None` if the response is invalid.
    fn accepted(body: &str) -> Option<usize> {
        let kind = Kind::Kafka { bootstrap_servers: String::new(), has_append_times: false };
        let origin =
            Origin { epochs: Default::default(), source_arn: String::new(), topic: "t".into(), partition: 0, kind };
        let records = [10, 11, 14].map(|offset| Record { offset, ..Record::default() });

        Response::parse(body.as_bytes()).ok()?.accepted(&origin, &records.each_ref()).ok()
    }

    fn failure(partition: &str, offset: i64) -> Value {
        json!({ "itemIdentifier": { "partition": partition, "offset": offset } })
    }

    #[test]
    fn an_empty_response_is_a_success_and_invalid_json_is_not() {
        for (body, expected) in [("", Some(3)), ("null", Some(3)), (" {}\n", Some(3)), ("{", None), ("ok", None)] {
            assert_eq!(accepted(body), expected, "{body}");
        }
    }

    #[test]
    fn the_lowest_failure_counts_and_each_must_name_a_record_of_the_batch() {
        let cases = [
            (json!(null), Some(3)),
            (json!([]), Some(3)),
            (json!([failure("t-0", 10)]), Some(0)),
            (json!([failure("t-0", 14), failure("t-0", 11)]), Some(1)),
            (json!([failure("t-0", 11), failure("t-0", 14)]), Some(1)),
            (json!([failure("t-0", 11), failure("t-0", 12)]), None),
            (json!([failure("t-1", 11)]), None),
            (json!([{ "itemIdentifier": "" }]), None),
            (json!([{ "itemIdentifier": null }]), None),
            (json!([{ "wrong": "11" }]), None),
            (failure("t-0", 11), None),
        ];

        for (failures, expected) in cases {
            assert_eq!(accepted(&json!({ "batchItemFailures": failures }).to_string()), expected, "{failures}");
        }
    }
}
