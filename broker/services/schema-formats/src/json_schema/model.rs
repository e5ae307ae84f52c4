//! A parsed JSON Schema. Each node has one kind of constraint: a schema with several becomes an `allOf`, and a list of
//! types an `anyOf`.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};
use regex::Regex;

use super::bounds::Bound;
use crate::json::Json;
use crate::source::Style;

/// An index into [`JsonSchema::nodes`].
pub type NodeId = usize;

/// Every schema has these two nodes.
pub const ANY: NodeId = 0;
pub const NEVER: NodeId = 1;

#[derive(Debug)]
pub struct JsonSchema {
    /// The schema, and then its references.
    pub(super) documents: Vec<Json>,
    /// The document that each URL in a `$ref` has resolved to.
    pub(super) resolved: HashMap<String, usize>,
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
}

#[derive(Debug)]
pub struct Node {
    pub kind: Kind,
    pub bounds: Vec<(&'static Bound, f64)>,
    pub has_default: bool,
    /// Kafka Connect writes such a decimal as a number or as a string, and reads both.
    pub is_connect_bytes: bool,
}

#[derive(Debug)]
pub enum Kind {
    Any,
    Never,
    Null,
    Boolean,
    String {
        pattern: Option<String>,
    },
    Number {
        is_integer: bool,
        multiple_of: Option<f64>,
    },
    Object(Box<Object>),
    /// `rest` applies after the `prefix`.
    Array {
        prefix: Vec<NodeId>,
        rest: NodeId,
        is_unique: bool,
    },
    /// The JSON text of each value. Also for `const`.
    Enum(HashSet<String>),
    Not(NodeId),
    Conditional {
        test: NodeId,
        then: NodeId,
        otherwise: NodeId,
    },
    AllOf(Vec<NodeId>),
    AnyOf(Vec<NodeId>),
    OneOf(Vec<NodeId>),
    /// After parsing, the target is no reference.
    Reference(NodeId),
}

#[derive(Debug)]
pub struct Object {
    pub properties: IndexMap<String, NodeId>,
    /// No `Regex` if that engine does not support the pattern.
    pub patterns: IndexMap<String, (Option<Regex>, NodeId)>,
    /// For the properties that neither of these covers.
    pub rest: NodeId,
    pub required: IndexSet<String>,
    pub dependent_required: IndexMap<String, IndexSet<String>>,
    pub dependent_schemas: IndexMap<String, NodeId>,
}

impl Kind {
    pub fn name(&self) -> &'static str {
        match self {
            Kind::Any => "any value",
            Kind::Never => "no value",
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::String { .. } => "string",
            Kind::Number { .. } => "number",
            Kind::Object(_) => "object",
            Kind::Array { .. } => "array",
            Kind::Enum(_) => "enum",
            Kind::Not(_) => "not",
            Kind::Conditional { .. } => "if",
            Kind::AllOf(_) => "allOf",
            Kind::AnyOf(_) => "anyOf",
            Kind::OneOf(_) => "oneOf",
            Kind::Reference(_) => "$ref",
        }
    }
}

impl JsonSchema {
    pub fn print(&self, style: Style) -> String {
        let document = &self.documents[0];
        if style == Style::Normalized { document.sorted().to_string() } else { document.to_string() }
    }

    /// What serializers take as the name of the record.
    pub fn title(&self) -> Option<&str> {
        self.documents[0].get("title")?.as_str()
    }

    /// Follows a reference.
    pub(super) fn target(&self, id: NodeId) -> NodeId {
        if let Kind::Reference(target) = self.nodes[id].kind { target } else { id }
    }

    pub(super) fn kind(&self, id: NodeId) -> &Kind {
        &self.nodes[self.target(id)].kind
    }
}
