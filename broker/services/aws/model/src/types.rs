//! Decodes the simple types, lists and maps.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::decode::{Decode, Place, Seed, Step};
use crate::error::Problem;
use crate::values::{Blob, IsoTimestamp, ResponseBlob, Secret, SmallText, Timestamp};

macro_rules! unbounded {
    ($($type:ty: $expected:expr,)*) => {$(
        impl Decode for $type {
            const EXPECTED: &'static str = $expected;

            fn decode<'de, D: Deserializer<'de>>(deserializer: D, _: Place<'_>) -> Result<Self, D::Error> {
                Deserialize::deserialize(deserializer)
            }
        }
    )*};
}

unbounded! {
    bool: "true or false",
    Timestamp: "a number of seconds since 1970",
    IsoTimestamp: "a time in ISO 8601",
    ResponseBlob: Blob::EXPECTED,
    serde_json::Value: "JSON",
}

/// In CBOR, Java's SDK writes a whole number as an integer.
impl Decode for f64 {
    const EXPECTED: &'static str = "a number";

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, _: Place<'_>) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyNumber)
    }
}

struct AnyNumber;

impl Visitor<'_> for AnyNumber {
    type Value = f64;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(f64::EXPECTED)
    }

    fn visit_f64<E>(self, number: f64) -> Result<f64, E> {
        Ok(number)
    }

    fn visit_i64<E>(self, number: i64) -> Result<f64, E> {
        Ok(number as f64)
    }

    fn visit_u64<E>(self, number: u64) -> Result<f64, E> {
        Ok(number as f64)
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Decode for $type {
            const EXPECTED: &'static str = "an integer";

            fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
                let min = place.bounds.min.max(<$type>::MIN as i64);
                let max = place.bounds.max.min(i64::try_from(<$type>::MAX).unwrap_or(i64::MAX));

                let number = i64::deserialize(deserializer)?;
                if number < min || number > max {
                    return Err(place.refuse(Problem::Number { min, max, is_below: number < min }));
                }
                Ok(number as $type)
            }
        }
    )*};
}

integers!(i32, i64, u32, u64, usize);

impl Decode for String {
    const EXPECTED: &'static str = "a string";

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        place.check_text(&text)?;
        Ok(text)
    }
}

impl Decode for Secret {
    const EXPECTED: &'static str = String::EXPECTED;

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        String::decode(deserializer, place).map(Secret::new)
    }
}

impl Decode for SmallText {
    const EXPECTED: &'static str = String::EXPECTED;

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        deserializer.deserialize_string(place.seed::<SmallText>())
    }
}

impl Visitor<'_> for Seed<'_, SmallText> {
    type Value = SmallText;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SmallText::EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<SmallText, E> {
        self.place.check_text(text)?;
        Ok(SmallText::new(text))
    }
}

/// The value among `values` that has the decoded name.
pub fn decode_enum<'de, T: Copy, D: Deserializer<'de>>(
    deserializer: D,
    place: Place<'_>,
    names: &'static [&'static str],
    values: &[T],
) -> Result<T, D::Error> {
    let text = SmallText::decode(deserializer, place)?;
    match position(names, &text) {
        Some(index) => Ok(values[index]),
        None => Err(place.refuse(Problem::Enum(names))),
    }
}

fn position(names: &[&str], text: &str) -> Option<usize> {
    names.iter().position(|name| *name == text)
}

impl Decode for Blob {
    const EXPECTED: &'static str = "base64 in JSON, or bytes in CBOR";

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        let blob = Blob::deserialize(deserializer)?;
        place.check_length(blob.0.len())?;
        Ok(blob)
    }
}

impl<T: Decode> Decode for Vec<T> {
    const EXPECTED: &'static str = "a list";

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(place.seed::<Self>())
    }
}

impl<'de, T: Decode> Visitor<'de> for Seed<'_, Vec<T>> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::Value::EXPECTED)
    }

    /// Stops one item beyond the limit, so that millions of them take no more memory than a valid list.
    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Vec<T>, A::Error> {
        let bounds = self.place.bounds;
        let mut items = Vec::new();
        while items.len() as i64 <= bounds.max {
            let place = self.place.child(Step::Index(items.len()), bounds.items);
            let Some(item) = sequence.next_element_seed(place.seed())? else { break };
            items.push(item);
        }

        self.place.check_length(items.len())?;
        Ok(items)
    }
}

impl<K: Decode + Ord, V: Decode> Decode for BTreeMap<K, V> {
    const EXPECTED: &'static str = "a map";

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error> {
        deserializer.deserialize_map(place.seed::<Self>())
    }
}

impl<'de, K: Decode + Ord, V: Decode> Visitor<'de> for Seed<'_, BTreeMap<K, V>> {
    type Value = BTreeMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::Value::EXPECTED)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let bounds = self.place.bounds;
        let keys = self.place.child(Step::Member("key"), bounds.keys);
        let values = self.place.child(Step::Member("value"), bounds.items);

        let mut entries = BTreeMap::new();
        while entries.len() as i64 <= bounds.max {
            let Some((key, value)) = map.next_entry_seed(keys.seed(), values.seed())? else { break };
            entries.insert(key, value);
        }

        self.place.check_length(entries.len())?;
        Ok(entries)
    }
}
