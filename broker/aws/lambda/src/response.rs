//! What a function returns: the records that failed, and the state of a tumbling window.

use millrace_client::Record;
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
    Failure::new("Lambda.InvalidResponse", why)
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
                (Identifier::Kafka { partition, offset }, Kind::Kafka { .. }) => {
                    (*partition == name).then_some(*offset)
                }
                _ => None,
            };
            let index = offset.and_then(|offset| batch.binary_search_by_key(&offset, |record| record.offset).ok());
            accepted = accepted.min(index.ok_or_else(|| unknown(&failure.item_identifier, origin))?);
        }
        Ok(accepted)
    }
}
