//! The JSON line format of a record, for both input and output.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use millrace_client::{Record, TopicPartition};
use serde::{Deserialize, Serialize};

/// A record. The output of `consume` is valid input for `produce`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Line {
    /// Ignored when producing.
    pub topic: Option<String>,
    pub partition: Option<i32>,
    /// Ignored when producing.
    pub offset: Option<i64>,
    /// Milliseconds since 1970.
    pub timestamp: Option<i64>,
    key: Option<Data>,
    /// Null is a tombstone.
    value: Option<Data>,
    #[serde(default)]
    pub headers: Vec<Header>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    name: String,
    value: Option<Data>,
}

/// UTF-8 as a string, other bytes as base64.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged, expecting = "keys and values are a string, null, or {\"base64\":\"…\"}")]
enum Data {
    Text(String),
    Bytes { base64: String },
}

impl Data {
    fn of(bytes: &Bytes) -> Data {
        match std::str::from_utf8(bytes) {
            Ok(text) => Data::Text(text.to_owned()),
            Err(_) => Data::Bytes { base64: STANDARD.encode(bytes) },
        }
    }

    fn bytes(self) -> Result<Bytes, String> {
        match self {
            Data::Text(text) => Ok(text.into()),
            Data::Bytes { base64 } => STANDARD.decode(base64).map(Bytes::from).map_err(|why| why.to_string()),
        }
    }
}

impl Line {
    /// Converts a consumed record.
    pub fn of((topic, partition): &TopicPartition, record: &Record) -> Line {
        let header = |(name, value): &(Bytes, Option<Bytes>)| Header {
            name: String::from_utf8_lossy(name).into_owned(),
            value: value.as_ref().map(Data::of),
        };

        Line {
            topic: Some(topic.clone()),
            partition: Some(*partition),
            offset: Some(record.offset),
            timestamp: Some(record.timestamp),
            key: record.key.as_ref().map(Data::of),
            value: record.value.as_ref().map(Data::of),
            headers: record.headers.iter().map(header).collect(),
        }
    }

    /// Converts to a record to produce. `now_ms` is the default timestamp.
    ///
    /// # Errors
    /// On invalid base64.
    pub fn record(self, now_ms: i64) -> Result<Record, String> {
        let header = |header: Header| Ok((header.name.into(), header.value.map(Data::bytes).transpose()?));
        Ok(Record {
            offset: 0,
            timestamp: self.timestamp.unwrap_or(now_ms),
            key: self.key.map(Data::bytes).transpose()?,
            value: self.value.map(Data::bytes).transpose()?,
            headers: self.headers.into_iter().map(header).collect::<Result<_, String>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip_through_json() {
        let headers = vec![("a".into(), Some("1".into())), ("a".into(), None)];
        let record =
            Record { offset: 7, timestamp: 5, key: Some(vec![0xff, 0].into()), value: Some("é".into()), headers };
        let text = serde_json::to_string(&Line::of(&("t".to_owned(), 3), &record)).unwrap();
        assert!(text.contains(r#""key":{"base64":"/wA="},"value":"é""#), "{text}");
        let line: Line = serde_json::from_str(&text).unwrap();
        assert_eq!(line.partition, Some(3));
        assert_eq!(line.record(0).unwrap(), Record { offset: 0, ..record });
        let short: Line = serde_json::from_str(r#"{"value":"x"}"#).unwrap();
        assert_eq!(short.record(9).unwrap(), Record { timestamp: 9, value: Some("x".into()), ..Record::default() });
        assert!(serde_json::from_str::<Line>(r#"{"vlaue":"x"}"#).is_err());
    }
}
