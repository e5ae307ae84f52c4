//! One version of a subject.

use std::sync::{Arc, OnceLock};

use crate::model::{Definition, Guid};

#[derive(Debug, Clone)]
pub struct Version {
    pub subject: Arc<str>,
    pub number: i32,
    pub id: i32,
    pub guid: Guid,
    pub definition: Definition,
    /// Soft-deleted: it is still readable by its id.
    pub is_deleted: bool,
    /// Of its record, in ms since 1970.
    pub timestamp: i64,
    /// Of its record. It makes the version unique in an index.
    pub(super) offset: i64,
    /// Set on first use, because a replay parses nothing.
    pub(crate) derived: OnceLock<Box<Derived>>,
}

/// What only the parsed schema tells.
#[derive(Debug, Clone)]
pub(crate) struct Derived {
    /// The SHA-256 of the canonical text. Another registry may have stored another text.
    pub canonical: [u8; 32],
    /// Likewise, with the references inline.
    pub resolved: Option<[u8; 32]>,
    /// Likewise, normalized. Only for Protobuf with custom options, whose spellings earlier releases kept.
    pub normalized: Option<[u8; 32]>,
    pub record_names: Vec<String>,
}

impl Version {
    pub(crate) fn new(subject: &str, number: i32, id: i32, definition: Definition) -> Version {
        Version {
            subject: subject.into(),
            number,
            id,
            guid: definition.guid(),
            definition,
            is_deleted: false,
            timestamp: -1,
            offset: -1,
            derived: OnceLock::new(),
        }
    }

    pub fn is_live(&self) -> bool {
        !self.is_deleted
    }

    pub(crate) fn deleted(&self) -> Version {
        Version { is_deleted: true, ..self.clone() }
    }
}
