//! What a schema id stands for.

use std::sync::Arc;

use md5::{Digest, Md5};
use millrace_formats::SchemaKind;
use serde::{Deserialize, Serialize};

use super::contract::{Metadata, RuleSet};

pub type Guid = [u8; 16];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// The type, import or `$ref` in the referring schema.
    pub name: String,
    /// Without a context, it is in that of the referring schema.
    pub subject: String,
    /// In a request, −1 is the latest.
    pub version: i32,
}

/// Neither `metadata` nor `rule_set` is ever empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Definition {
    pub kind: SchemaKind,
    pub text: Arc<str>,
    pub references: Vec<Reference>,
    pub metadata: Option<Box<Metadata>>,
    pub rule_set: Option<Box<RuleSet>>,
}

impl Definition {
    pub(crate) fn set_contract(&mut self, metadata: Option<Metadata>, rule_set: Option<RuleSet>) {
        self.metadata = metadata.filter(|metadata| *metadata != Metadata::default()).map(Box::new);
        self.rule_set = rule_set.filter(|rule_set| *rule_set != RuleSet::default()).map(Box::new);
    }

    /// Whether both decode records alike.
    pub(crate) fn has_schema_of(&self, other: &Definition) -> bool {
        self.kind == other.kind && self.text == other.text && self.references == other.references
    }

    /// The same in every registry.
    pub fn guid(&self) -> Guid {
        let mut digest = Md5::new();
        digest.update(self.text.as_bytes());
        for reference in &self.references {
            digest.update(&reference.name);
            digest.update(&reference.subject);
            digest.update(reference.version.to_be_bytes());
        }

        if let Some(metadata) = &self.metadata {
            metadata.add_to(&mut digest);
        }
        if let Some(rule_set) = &self.rule_set {
            rule_set.add_to(&mut digest);
        }
        digest.finalize().into()
    }
}
