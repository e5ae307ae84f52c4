//! A named set of broker settings with numbered revisions, which any number of clusters can use.

use millrace_metadata::ApiError;
use millrace_metadata::config::{properties, revision};
use millrace_metadata::limits::{REVISION_BYTES_MAX, REVISIONS_MAX};
use millrace_metadata::text::decode;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, ensure};
use crate::process::now_ms;
use crate::resource::{Meta, resource};

/// Settings that a revision would override, and what sets them instead.
const RESERVED: [(&str, &str); 6] = [
    ("authorizer.class.name", "the manager"),
    ("log.dir.max.bytes", "the volume size"),
    ("memory.limit", "the instance type"),
    ("metrics.level", "EnhancedMonitoring"),
    ("metrics.names", "OpenMonitoring"),
    ("super.users", "the manager"),
];

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Configuration {
    pub meta: Meta,
    pub kafka_versions: Vec<String>,
    /// Revision 1 is first. Never empty.
    pub revisions: Vec<Revision>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub created_ms: u64,
    pub description: String,
    pub properties: String,
}

resource!(Configuration);

impl Configuration {
    /// Checks a `server.properties` file and adds it as the next revision.
    pub fn revise(&mut self, description: String, file: &[u8]) -> Result<()> {
        let count = self.revisions.len();
        ensure!(
            count < REVISIONS_MAX,
            "the limit of {REVISIONS_MAX} revisions is reached; create another configuration"
        );

        let text = decode(file);
        let sets_nothing = text.len() <= REVISION_BYTES_MAX && properties::parse(&text).is_ok_and(|all| all.is_empty());
        if !sets_nothing {
            let invalid = |error: ApiError| Error::Invalid(format!("invalid ServerProperties: {}", error.message));
            revision::check(&text).map_err(invalid)?;
        }

        for entry in properties::parse(&text).map_err(Error::Invalid)? {
            if let Some((key, owner)) = RESERVED.iter().find(|(key, _)| *key == entry.key) {
                return Err(Error::Invalid(format!("invalid ServerProperties: {owner} sets {key}; remove it")));
            }
        }

        let ignored = revision::parts(&text).without_effect;
        if !ignored.is_empty() {
            tracing::warn!("configuration {}: these settings have no effect: {}", self.meta.name, ignored.join(", "));
        }

        self.revisions.push(Revision { created_ms: now_ms(), description, properties: text });
        Ok(())
    }

    pub fn revision(&self, number: usize) -> Result<&Revision> {
        let missing = || Error::NotFound(format!("configuration {} has no revision {number}", self.meta.name));
        number.checked_sub(1).and_then(|index| self.revisions.get(index)).ok_or_else(missing)
    }
}
