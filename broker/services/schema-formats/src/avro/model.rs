//! A parsed Avro schema.

use std::collections::HashSet;
use std::fmt;

use indexmap::{IndexMap, IndexSet};

use super::logical::Logical;
use crate::json::{Json, Members};

/// An index into [`AvroSchema::types`].
pub type TypeId = usize;

#[derive(Debug)]
pub struct AvroSchema {
    pub(super) types: Vec<Type>,
    /// The types below this index come from references.
    pub(super) first_own: TypeId,
    pub(super) root: TypeId,
}

#[derive(Debug)]
pub struct Type {
    pub kind: Kind,
    /// Of a record, an enum or a fixed.
    pub named: Option<Box<Named>>,
    /// The attributes that the specification does not define, such as `logicalType`.
    pub properties: Members,
    pub logical: Option<Logical>,
    /// Of a union.
    pub has_several_objects: bool,
    /// Of a union with several branches for texts or for numbers.
    pub overlap: Option<Box<Overlap>>,
}

#[derive(Debug)]
pub struct Overlap {
    /// The branch that a text, an integer and a fraction without a label mean.
    pub unlabelled: [Option<TypeId>; 3],
    pub labels: HashSet<String>,
}

#[derive(Debug)]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record { fields: IndexMap<String, Field>, is_error: bool },
    Enum { symbols: IndexSet<String>, default: Option<String> },
    Fixed(usize),
}

#[derive(Debug)]
pub struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: IndexSet<Name>,
}

#[derive(Debug)]
pub struct Field {
    pub kind: TypeId,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `None` is ascending.
    pub order: Option<&'static str>,
    pub aliases: IndexSet<String>,
    pub properties: Members,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// Empty for the null namespace.
    pub namespace: String,
    pub simple: String,
}

impl Name {
    /// `namespace` applies unless the name has dots.
    pub fn new(text: &str, namespace: &str) -> Name {
        let (namespace, simple) = text.rsplit_once('.').unwrap_or((namespace, text));
        Name { namespace: namespace.to_owned(), simple: simple.to_owned() }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            f.write_str(&self.simple)
        } else {
            write!(f, "{}.{}", self.namespace, self.simple)
        }
    }
}

impl Kind {
    pub fn primitive(name: &str) -> Option<Kind> {
        Some(match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            _ => return None,
        })
    }

    /// Whether its values are objects in JSON.
    pub fn is_object(&self) -> bool {
        matches!(self, Kind::Record { .. } | Kind::Map(_))
    }

    pub fn name(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }
}

impl Type {
    pub fn name(&self) -> Option<&Name> {
        self.named.as_ref().map(|named| &named.name)
    }

    /// What identifies it in a union.
    pub fn full_name(&self) -> String {
        self.name().map_or_else(|| self.kind.name().to_owned(), Name::to_string)
    }
}

impl AvroSchema {
    /// Whether JSON has the name of this branch around its value, because another branch is an object too.
    pub(super) fn is_labelled(&self, union: &Type, branch: TypeId) -> bool {
        union.has_several_objects && self.types[branch].kind.is_object()
    }

    /// The full name of the top-level type.
    pub fn name(&self) -> String {
        self.types[self.root].full_name()
    }
}
