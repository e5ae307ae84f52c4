//! The fields of a message in order and by version, in enough detail to validate lengths.

/// Upper bound of an open version range.
pub const LAST: i16 = i16::MAX;

/// One field and the versions that have it.
#[derive(Debug)]
pub struct Field {
    pub kind: Kind,
    first: i16,
    last: i16,
    /// Set for a tagged field.
    pub tag: Option<u32>,
}

/// A field's encoding.
#[derive(Debug)]
pub enum Kind {
    /// This many bytes.
    Fixed(usize),
    /// With a 16-bit or compact length.
    String,
    /// With a 32-bit or compact length.
    Bytes,
    /// An array of structs, each with its tagged fields.
    Array(&'static [Field]),
    /// An array of values of this many bytes each.
    Items(usize),
    /// An array of strings.
    Strings,
    /// One struct with its tagged fields.
    Group(&'static [Field]),
    /// A nullable struct, preceded by a marker byte.
    Optional(&'static [Field]),
}

impl Field {
    pub fn in_version(&self, version: i16) -> bool {
        (self.first..=self.last).contains(&version)
    }

    pub const fn new(kind: Kind, first: i16, last: i16) -> Self {
        Self { kind, first, last, tag: None }
    }

    pub const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }
}
