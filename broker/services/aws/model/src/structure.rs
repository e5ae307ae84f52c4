//! Decodes the members of a structure.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor};

use crate::bounds::{ANY, Bounds};
use crate::decode::{Decode, Place, Seed, Step, from_json};
use crate::error::Problem;

pub struct Member {
    pub name: &'static str,
    /// Another name that requests may use.
    pub alias: Option<&'static str>,
    pub bounds: Bounds,
    /// The JSON that replaces an absent member.
    pub default: Option<&'static str>,
}

impl Member {
    pub const PLAIN: Member = Member { name: "", alias: None, bounds: ANY, default: None };
}

pub struct Structure {
    pub members: &'static [Member],
    /// Whether an unknown member is refused.
    pub strict: bool,
    /// The members without a field that a strict structure accepts.
    pub ignored: &'static [&'static str],
    /// Members that are refused, each with a remedy.
    pub unsupported: &'static [(&'static str, &'static str)],
    /// The members that are written as null when they are absent.
    pub nulls: &'static [&'static str],
}

impl Structure {
    pub const PLAIN: Structure = Structure { members: &[], strict: false, ignored: &[], unsupported: &[], nulls: &[] };

    pub fn writes(&self, name: &str, field: &impl Field) -> bool {
        !field.is_absent() || self.nulls.contains(&name)
    }

    fn member(&self, name: &str) -> Option<&'static Member> {
        self.members.iter().find(|member| member.name == name || member.alias == Some(name))
    }
}

/// The type of a field: `T` for a required member, or `Option<T>`.
pub trait Field: Sized {
    type Value: Decode;

    fn from_value(value: Option<Self::Value>) -> Option<Self>;

    fn is_absent(&self) -> bool;
}

impl<T: Decode> Field for T {
    type Value = T;

    fn from_value(value: Option<T>) -> Option<T> {
        value
    }

    fn is_absent(&self) -> bool {
        false
    }
}

impl<T: Decode> Field for Option<T> {
    type Value = T;

    fn from_value(value: Option<T>) -> Option<Self> {
        Some(value)
    }

    fn is_absent(&self) -> bool {
        self.is_none()
    }
}

/// Reads `[]` as a structure without required members. PHP writes an empty object so, and release 0.2.0 accepted it.
pub fn from_empty_list<'de, T: Decode, A: SeqAccess<'de>>(mut list: A) -> Result<T, A::Error> {
    if list.next_element::<IgnoredAny>()?.is_none()
        && let Ok(empty) = from_json(b"{}")
    {
        return Ok(empty);
    }
    Err(A::Error::invalid_type(Unexpected::Seq, &T::EXPECTED))
}

pub enum Key {
    Member(&'static Member),
    Unsupported { name: &'static str, remedy: &'static str },
    Skipped,
}

#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub structure: &'static Structure,
    pub place: Place<'a>,
}

impl Reader<'_> {
    /// Advances to the next member that has a field.
    pub fn next_member<'de, A: MapAccess<'de>>(&self, map: &mut A) -> Result<Option<&'static Member>, A::Error> {
        while let Some(key) = map.next_key_seed(self)? {
            if let Key::Member(member) = key {
                return Ok(Some(member));
            }

            let value: Option<IgnoredAny> = map.next_value()?;
            if let Key::Unsupported { name, remedy } = key
                && value.is_some()
            {
                return Err(self.refuse(name, Problem::Unsupported(remedy)));
            }
        }
        Ok(None)
    }

    /// A null counts as an absent member.
    pub fn value<'de, T: Decode, A: MapAccess<'de>>(
        &self,
        map: &mut A,
        member: &'static Member,
    ) -> Result<Option<T>, A::Error> {
        let place = self.place.child(Step::Member(member.name), Some(&member.bounds));
        map.next_value_seed(Nullable(place.seed()))
    }

    pub fn finish<F: Field, E: Error>(&self, name: &'static str, mut value: Option<F::Value>) -> Result<F, E> {
        if value.is_none()
            && let Some(json) = self.default_of(name)
        {
            let mut deserializer = serde_json::Deserializer::from_slice(json.as_bytes());
            match F::Value::decode(&mut deserializer, self.place.child(Step::Member(name), None)) {
                Ok(default) => value = Some(default),
                Err(error) => return Err(E::custom(error)),
            }
        }

        match F::from_value(value) {
            Some(field) => Ok(field),
            None => Err(self.refuse(name, Problem::Missing)),
        }
    }

    fn default_of(&self, name: &str) -> Option<&'static str> {
        self.structure.member(name)?.default
    }

    fn refuse<E: Error>(&self, name: &str, problem: Problem) -> E {
        self.place.child(Step::Member(name), None).refuse(problem)
    }
}

impl<'de> DeserializeSeed<'de> for &Reader<'_> {
    type Value = Key;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Key, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for &Reader<'_> {
    type Value = Key;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a member")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Key, E> {
        let structure = self.structure;
        if let Some(member) = structure.member(name) {
            return Ok(Key::Member(member));
        }
        if !self.place.validates {
            return Ok(Key::Skipped);
        }

        if let Some(&(name, remedy)) = structure.unsupported.iter().find(|(refused, _)| *refused == name) {
            return Ok(Key::Unsupported { name, remedy });
        }
        if structure.strict && !structure.ignored.contains(&name) {
            return Err(self.refuse(name, Problem::Unknown));
        }
        Ok(Key::Skipped)
    }
}

struct Nullable<'a, T>(Seed<'a, T>);

impl<'de, T: Decode> DeserializeSeed<'de> for Nullable<'_, T> {
    type Value = Option<T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<T>, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de, T: Decode> Visitor<'de> for Nullable<'_, T> {
    type Value = Option<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(T::EXPECTED)
    }

    fn visit_none<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<T>, D::Error> {
        self.0.deserialize(deserializer).map(Some)
    }
}
