//! The paths and signatures of earlier releases.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use millrace_frontend::quotas::ClientQuotas;
use millrace_http::Pace;
use millrace_security::Principal;
use millrace_security::quota::Quotas;
use serde::de::{Deserialize, Deserializer, IgnoredAny, SeqAccess, Visitor};

use crate::error::Error;

pub mod cluster {
    pub use millrace_frontend::{Node, cluster::*};
}

#[derive(Clone)]
pub struct QuotaSource {
    pub quotas: Arc<Quotas>,
    pub now_ms: fn() -> i64,
}

impl From<QuotaSource> for ClientQuotas {
    fn from(source: QuotaSource) -> ClientQuotas {
        ClientQuotas { quotas: source.quotas, now_ms: source.now_ms }
    }
}

impl QuotaSource {
    pub fn admit_request(&self, principal: &Principal, bytes: usize) -> Result<(), Error> {
        let admitted = ClientQuotas::from(self.clone()).admit_request(principal, bytes);
        admitted.map_err(|exceeded| Error::throttled("", exceeded.to_string()))
    }

    pub fn charge_response(&self, principal: &Principal, bytes: usize) {
        ClientQuotas::from(self.clone()).charge_response(principal, bytes);
    }

    pub fn throttle_media(
        self,
        principal: &Principal,
        pace: Pace,
        media: BoxStream<'static, Result<Bytes, Error>>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        crate::quotas::throttle_media(self.into(), principal, pace, media)
    }
}

/// A list that keeps at most `MAX` + 1 items, so that a request with millions of them takes no more memory than a valid
/// one. The caller still validates the length.
#[derive(Debug)]
pub struct List<T, const MAX: usize>(pub Vec<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for List<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for ListVisitor<T, MAX> {
    type Value = List<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while items.len() <= MAX {
            let Some(item) = sequence.next_element()? else { return Ok(List(items)) };
            items.push(item);
        }

        while sequence.next_element::<IgnoredAny>()?.is_some() {}
        Ok(List(items))
    }
}

pub mod validate {
    use std::fmt::Display;
    use std::ops::RangeInclusive;

    use crate::error::Error;

    fn violated(field: &str, constraint: impl Display) -> Error {
        Error::validation(format!(
            "1 validation error detected: Value at '{field}' failed to satisfy constraint: Member must {constraint}"
        ))
    }

    pub fn required<T>(field: &str, value: Option<T>) -> Result<T, Error> {
        value.ok_or_else(|| violated(field, "not be null"))
    }

    /// Checks the length of a string, a blob or a list.
    pub fn length(field: &str, length: usize, range: RangeInclusive<usize>) -> Result<(), Error> {
        within(field, "length", length, range).map(drop)
    }

    pub fn number<T: PartialOrd + Display>(field: &str, value: T, range: RangeInclusive<T>) -> Result<T, Error> {
        within(field, "value", value, range)
    }

    fn within<T: PartialOrd + Display>(
        field: &str,
        what: &str,
        value: T,
        range: RangeInclusive<T>,
    ) -> Result<T, Error> {
        match value {
            value if value < *range.start() => {
                Err(violated(field, format!("have {what} greater than or equal to {}", range.start())))
            }
            value if value > *range.end() => {
                Err(violated(field, format!("have {what} less than or equal to {}", range.end())))
            }
            value => Ok(value),
        }
    }

    /// Checks a name of letters, digits, `_`, `.` and `-`.
    pub fn name(field: &str, name: &str, max_length: usize) -> Result<(), Error> {
        length(field, name.len(), 1..=max_length)?;
        pattern(
            field,
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)),
            "[a-zA-Z0-9_.-]+",
        )
    }

    pub fn pattern(field: &str, matches: bool, pattern: &str) -> Result<(), Error> {
        if matches { Ok(()) } else { Err(violated(field, format!("satisfy regular expression pattern: {pattern}"))) }
    }
}

pub(crate) mod in_tags {
    pub use millrace_aws_model::kinesis::Tag;
}

#[cfg(test)]
mod tests {
    use crate::{List, validate};

    #[test]
    fn a_list_keeps_enough_items_to_fail_validation() {
        for (json, kept, is_valid) in [("[]", 0, false), ("[1, 2]", 2, true), ("[1, 2, 3, 4, 5]", 3, false)] {
            let list: List<u8, 2> = serde_json::from_str(json).unwrap();

            assert_eq!(list.0.len(), kept);
            assert_eq!(validate::length("items", kept, 1..=2).is_ok(), is_valid);
        }
    }
}
