//! Decodes and validates in one pass, so that an input is refused at its first violation.

use std::cell::{OnceCell, RefCell};
use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Error};
use serde::{Deserialize, Deserializer};

use crate::bounds::{ANY, Bounds};
use crate::error::{InputError, Problem, Violation};

/// No input of a service model nests this deep.
pub const MAX_CBOR_DEPTH: usize = 32;
/// The name of an unknown member is the sender's text.
const MAX_NAME_CHARS: usize = 100;

/// A type of a service model.
pub trait Decode: Sized {
    /// Completes "must be".
    const EXPECTED: &'static str;

    fn decode<'de, D: Deserializer<'de>>(deserializer: D, place: Place<'_>) -> Result<Self, D::Error>;
}

/// Decodes a request. An empty body counts as an empty object.
pub fn from_json<T: Decode>(body: &[u8]) -> Result<T, InputError> {
    let mut deserializer = serde_json::Deserializer::from_slice(if body.is_empty() { b"{}" } else { body });
    let violation = OnceCell::new();
    let decoded = Place::root(&violation).seed().deserialize(&mut deserializer);

    let decoded = decoded.and_then(|input| deserializer.end().map(|()| input));
    decoded.map_err(|error| match violation.into_inner() {
        Some(violation) if error.is_data() => violation.into(),
        _ => InputError::Malformed(error.to_string()),
    })
}

/// As [`from_json`].
pub fn from_cbor<T: Decode>(body: &[u8]) -> Result<T, InputError> {
    if body.is_empty() {
        return from_json(body);
    }

    let decoded = ciborium::de::from_reader_with_recursion_limit(body, MAX_CBOR_DEPTH);
    match (decoded, CBOR_VIOLATION.take()) {
        (Ok(Validated(input)), _) => Ok(input),
        (Err(ciborium::de::Error::Semantic(..)), Some(violation)) => Err(violation.into()),
        (Err(error), _) => Err(InputError::Malformed(format!("invalid CBOR: {error}"))),
    }
}

thread_local! {
    /// `ciborium` does not expose its deserializer, so no seed can return the violation.
    static CBOR_VIOLATION: RefCell<Option<Violation>> = const { RefCell::new(None) };
}

struct Validated<T>(T);

impl<'de, T: Decode> Deserialize<'de> for Validated<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let violation = OnceCell::new();
        let decoded = Place::root(&violation).seed().deserialize(deserializer);
        CBOR_VIOLATION.set(violation.into_inner());
        decoded.map(Validated)
    }
}

/// Decodes a response or a stored value. Bounds do not apply, and unknown members are skipped.
pub fn unvalidated<'de, T: Decode, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::decode(deserializer, Place { validates: false, ..Place::root(&OnceCell::new()) })
}

#[derive(Clone, Copy)]
pub enum Step<'a> {
    Member(&'a str),
    Index(usize),
}

/// Where a value stands in the input, and the bounds that apply there.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    parent: Option<(&'a Place<'a>, Step<'a>)>,
    pub(crate) bounds: &'static Bounds,
    pub(crate) validates: bool,
    /// A deserializer's error holds only text, so the first violation is kept here.
    violation: &'a OnceCell<Violation>,
}

impl<'a> Place<'a> {
    fn root(violation: &'a OnceCell<Violation>) -> Place<'a> {
        Place { parent: None, bounds: &ANY, validates: true, violation }
    }

    pub(crate) fn child(&'a self, step: Step<'a>, bounds: Option<&'static Bounds>) -> Place<'a> {
        let bounds = bounds.filter(|_| self.validates).unwrap_or(&ANY);
        Place { parent: Some((self, step)), bounds, ..*self }
    }

    pub(crate) fn seed<T>(self) -> Seed<'a, T> {
        Seed { place: self, output: PhantomData }
    }

    fn path(&self) -> String {
        match self.parent {
            None => String::new(),
            Some((parent, Step::Index(index))) => format!("{}[{index}]", parent.path()),
            Some((Place { parent: None, .. }, Step::Member(name))) => format!("{name:.MAX_NAME_CHARS$}"),
            Some((parent, Step::Member(name))) => format!("{}.{name:.MAX_NAME_CHARS$}", parent.path()),
        }
    }

    fn record(&self, problem: Problem) -> &Violation {
        self.violation.get_or_init(|| Violation { path: self.path(), problem })
    }

    pub(crate) fn refuse<E: Error>(&self, problem: Problem) -> E {
        E::custom(self.record(problem))
    }

    pub(crate) fn check_length<E: Error>(&self, length: usize) -> Result<(), E> {
        let Bounds { min, max, .. } = *self.bounds;
        let length = length as i64;
        if length < min || length > max {
            return Err(self.refuse(Problem::Length { min, max, is_below: length < min }));
        }
        Ok(())
    }

    pub(crate) fn check_text<E: Error>(&self, text: &str) -> Result<(), E> {
        self.check_length(text.chars().count())?;
        match self.bounds.pattern {
            Some(pattern) if !pattern.matches(text) => Err(self.refuse(Problem::Pattern(pattern.text))),
            _ => Ok(()),
        }
    }
}

/// Decodes a `T` at a place. It is also the visitor of the types that need one.
pub struct Seed<'a, T> {
    pub place: Place<'a>,
    output: PhantomData<T>,
}

impl<'de, T: Decode> DeserializeSeed<'de> for Seed<'_, T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        let decoded = T::decode(deserializer, self.place);
        if decoded.is_err() {
            self.place.record(Problem::Type(T::EXPECTED));
        }
        decoded
    }
}
