//! The bodies of the API's requests and responses, for its server and its client.

use millrace_formats::SchemaKind;
use serde::{Deserialize, Serialize};

use crate::model::{Config, Metadata, Reference, RuleSet, or_default};

/// For a registration, a lookup or a compatibility check.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchemaRequest {
    /// If it is empty, a registration takes that of the latest version.
    #[serde(deserialize_with = "or_default")]
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<RuleSet>,
    /// A negative one is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    /// 0 is none. −1 asks for a new version unless the latest one matches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// Not supported, like the following.
    #[serde(deserialize_with = "or_default", skip_serializing)]
    pub schema_tags_to_add: Vec<serde::de::IgnoredAny>,
    #[serde(deserialize_with = "or_default", skip_serializing)]
    pub schema_tags_to_remove: Vec<serde::de::IgnoredAny>,
}

/// A version. Other registries omit some members, depending on the request.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchemaResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub schema_type: SchemaKind,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<RuleSet>,
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    /// When it was written, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ts: Option<i64>,
    #[serde(deserialize_with = "or_default")]
    pub deleted: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CompatibilityResponse {
    pub is_compatible: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<String>>,
}

/// An update and its response name the level differently from a stored [`Config`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ConfigUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<String>,
    #[serde(flatten)]
    pub config: Config,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ModeMessage {
    pub mode: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct SubjectVersion<'a> {
    pub subject: &'a str,
    pub version: i32,
}

#[derive(Debug, Clone, Serialize, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ContextId<'a> {
    pub context: &'a str,
    pub id: i32,
}
