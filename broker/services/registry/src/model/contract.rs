//! The metadata and the rules of a schema. Clients run the rules; the registry only stores them.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use super::nullable::or_default;

/// The property in which a schema carries its version.
const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Metadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub sensitive: BTreeSet<String>,
}

impl Metadata {
    /// Entries of `other` replace those of the same name.
    pub(crate) fn merge(&mut self, other: &Metadata) {
        self.tags.extend(other.tags.clone());
        self.properties.extend(other.properties.clone());
        self.sensitive.extend(other.sensitive.clone());
    }

    pub(crate) fn has_version(&self) -> bool {
        self.properties.contains_key(VERSION_PROPERTY)
    }

    pub(crate) fn set_version(&mut self, version: Option<i32>) {
        match version {
            Some(version) => self.properties.insert(VERSION_PROPERTY.to_owned(), version.to_string()),
            None => self.properties.remove(VERSION_PROPERTY),
        };
    }

    pub(super) fn add_to(&self, digest: &mut Md5) {
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(name, value)| [name, value]);
        for text in tags.chain(properties).chain(&self.sensitive) {
            digest.update(text);
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(default = "default_kind")]
    kind: String,
    #[serde(default = "default_mode")]
    mode: String,
    #[serde(rename = "type")]
    executor: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(default, deserialize_with = "or_default")]
    disabled: bool,
}

fn default_kind() -> String {
    "TRANSFORM".to_owned()
}

fn default_mode() -> String {
    "WRITEREAD".to_owned()
}

impl RuleSet {
    /// Rules of `other` replace those of the same name, and follow the others.
    pub(crate) fn merge(&mut self, other: &RuleSet) {
        let own = [&mut self.migration_rules, &mut self.domain_rules, &mut self.encoding_rules];
        for (own, other) in own.into_iter().zip(other.lists()) {
            let names: BTreeSet<&String> = other.iter().map(|rule| &rule.name).collect();
            own.retain(|rule| !names.contains(&rule.name));
            own.extend(other.iter().cloned());
        }
        self.enable_at = other.enable_at.clone().or(self.enable_at.take());
    }

    fn lists(&self) -> [&[Rule]; 3] {
        [&self.migration_rules, &self.domain_rules, &self.encoding_rules]
    }

    /// Whether serializers must encrypt fields or whole records.
    pub(crate) fn encrypts(&self) -> bool {
        let mut rules = self.domain_rules.iter().chain(&self.encoding_rules);
        rules.any(|rule| !rule.disabled && rule.executor.starts_with("ENCRYPT") && rule.mode != "READ")
    }

    pub(crate) fn has_type(&self, executor: &str) -> bool {
        self.lists().into_iter().flatten().any(|rule| rule.executor == executor)
    }

    pub(super) fn add_to(&self, digest: &mut Md5) {
        for rule in self.lists().into_iter().flatten() {
            let head = [&rule.name].into_iter().chain(&rule.doc).chain([&rule.kind, &rule.mode, &rule.executor]);
            let params = rule.params.iter().flat_map(|(name, value)| [name, value]);
            let actions = [&rule.expr, &rule.on_success, &rule.on_failure].into_iter().flatten();
            for text in head.chain(&rule.tags).chain(params).chain(actions) {
                digest.update(text);
            }
            digest.update(if rule.disabled { &[1][..] } else { &[] });
        }
        digest.update(self.enable_at.as_deref().unwrap_or_default());
    }
}
