//! Builds the model of a JSON Schema, and checks the values of its keywords.

use std::collections::HashMap;

use indexmap::{IndexMap, IndexSet};
use regex::RegexBuilder;

use super::bounds::{BOUNDS, Bound};
use super::model::{ANY, JsonSchema, Kind, NEVER, Node, NodeId, Object};
use super::resources::{Located, Resources};
use crate::error::{SchemaError, excerpt};
use crate::json::{Json, Members};
use crate::limits::MAX_COMPARISON_DEPTH;
use crate::source::Source;

type Combine = fn(Vec<NodeId>) -> Kind;

const COMBINATORS: [(&str, Combine); 3] = [("allOf", Kind::AllOf), ("anyOf", Kind::AnyOf), ("oneOf", Kind::OneOf)];

/// The distinct patterns of `patternProperties` that are compiled, and the memory of each.
const MAX_PATTERNS: usize = 100;
const MAX_PATTERN_BYTES: usize = 256 << 10;

/// Without `type`, a keyword implies its type. So do those of [`BOUNDS`].
const TYPE_KEYWORDS: [(&str, &[&str]); 4] = [
    ("string", &["pattern"]),
    ("number", &["multipleOf"]),
    ("array", &["items", "prefixItems", "additionalItems", "unevaluatedItems", "uniqueItems"]),
    (
        "object",
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "required",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
];

impl JsonSchema {
    pub fn parse(source: &Source) -> Result<JsonSchema, SchemaError> {
        let read = |text: &str| Json::parse(text).map_err(|error| SchemaError::invalid(error.to_string()));
        let mut documents = vec![read(&source.text)?];
        for reference in &source.references {
            documents
                .push(read(&reference.text).map_err(|error| error.within(format!("reference {}", reference.name)))?);
        }

        let names: Vec<&str> = source.references.iter().map(|reference| reference.name.as_str()).collect();
        let (resources, root) = Resources::new(&documents, &names)?;
        let mut parser =
            Parser { resources, nodes: Vec::new(), parsed: HashMap::new(), pending: Vec::new(), patterns: 0 };
        parser.add(Kind::Any);
        parser.add(Kind::Never);

        let root = parser.schema(&root)?;
        parser.resolve_references()?;
        let Parser { resources: Resources { resolved, .. }, nodes, .. } = parser;
        Ok(JsonSchema { documents, resolved, nodes, root })
    }
}

struct Parser<'a> {
    resources: Resources<'a>,
    nodes: Vec<Node>,
    /// By the address of the JSON.
    parsed: HashMap<*const Json, NodeId>,
    /// The references whose targets are not parsed yet. A chain of them must not deepen the stack.
    pending: Vec<(NodeId, Located<'a>)>,
    patterns: usize,
}

impl<'a> Parser<'a> {
    fn add(&mut self, kind: Kind) -> NodeId {
        self.nodes.push(Node { kind, bounds: Vec::new(), has_default: false, is_connect_bytes: false });
        self.nodes.len() - 1
    }

    fn resolve_references(&mut self) -> Result<(), SchemaError> {
        while let Some((reference, target)) = self.pending.pop() {
            self.nodes[reference].kind = Kind::Reference(self.schema(&target)?);
        }

        for id in 0..self.nodes.len() {
            let mut hops = 0;
            while let Kind::Reference(next) = self.nodes[id].kind
                && let Kind::Reference(target) = self.nodes[next].kind
            {
                hops += 1;
                if hops > MAX_COMPARISON_DEPTH {
                    let why = format!("a $ref leads to itself, or through more than {MAX_COMPARISON_DEPTH} others");
                    return Err(SchemaError::Invalid(why));
                }
                self.nodes[id].kind = Kind::Reference(target);
            }
        }
        Ok(())
    }

    fn schema(&mut self, at: &Located<'a>) -> Result<NodeId, SchemaError> {
        let members = match at.json {
            Json::Bool(allows) => return Ok(if *allows { ANY } else { NEVER }),
            Json::Object(members) => members,
            _ => return Err(SchemaError::invalid("a schema must be an object, true or false")),
        };
        if let Some(known) = self.parsed.get(&std::ptr::from_ref(at.json)) {
            return Ok(*known);
        }

        let parts = self.parts(at, members)?;
        let id = match parts[..] {
            [] => self.add(Kind::Any),
            [only] => only,
            _ => self.add(Kind::AllOf(parts)),
        };
        self.nodes[id].has_default = members.contains_key("default");
        self.parsed.insert(at.json, id);
        Ok(id)
    }

    /// One new node for each kind of constraint.
    fn parts(&mut self, at: &Located<'a>, members: &'a Members) -> Result<Vec<NodeId>, SchemaError> {
        let mut parts = Vec::new();
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            if let Some(reference) = typed(members, keyword, "a string", Json::as_str)? {
                let target = self.resources.resolve(at, reference)?;
                let id = self.add(Kind::Any);
                self.pending.push((id, target));
                parts.push(id);
            }
        }
        // Before draft 2019-09, a reference replaces the other keywords.
        if !parts.is_empty() && !self.resources.has_draft(at, "/draft/20") {
            return Ok(parts);
        }

        let values = typed(members, "enum", "an array", Json::as_array)?;
        for values in values.into_iter().chain(members.get("const").map(std::slice::from_ref)) {
            parts.push(self.add(Kind::Enum(values.iter().map(|value| value.sorted().to_string()).collect())));
        }

        for (keyword, combine) in COMBINATORS {
            if let Some(listed) = typed(members, keyword, "an array", Json::as_array)? {
                let branches = self.list(at, keyword, listed)?;
                parts.push(self.add(combine(branches)));
            }
        }

        if let Some(negated) = self.member(at, &["not"])? {
            parts.push(self.add(Kind::Not(negated)));
        }
        if let Some(test) = self.member(at, &["if"])? {
            let then = self.member(at, &["then"])?.unwrap_or(ANY);
            let otherwise = self.member(at, &["else"])?.unwrap_or(ANY);
            parts.push(self.add(Kind::Conditional { test, then, otherwise }));
        }

        parts.extend(self.types(at, members)?);
        Ok(parts)
    }

    fn types(&mut self, at: &Located<'a>, members: &'a Members) -> Result<Vec<NodeId>, SchemaError> {
        match members.get("type") {
            Some(Json::Text(name)) => Ok(vec![self.of_type(at, members, name)?]),
            Some(_) => {
                let names = strings(members, "type")?;
                let branches = names.iter().map(|name| self.of_type(at, members, name)).collect::<Result<_, _>>()?;
                Ok(vec![self.add(Kind::AnyOf(branches))])
            }
            None => {
                let has = |keyword: &str| members.contains_key(keyword);
                let implied = TYPE_KEYWORDS.iter().filter(|(name, keywords)| {
                    keywords.iter().any(|it| has(it)) || BOUNDS.iter().any(|it| it.of == *name && has(it.keyword))
                });
                implied.map(|(name, _)| self.of_type(at, members, name)).collect()
            }
        }
    }

    fn of_type(&mut self, at: &Located<'a>, members: &'a Members, name: &str) -> Result<NodeId, SchemaError> {
        let kind = match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "string" => {
                Kind::String { pattern: typed(members, "pattern", "a string", Json::as_str)?.map(str::to_owned) }
            }
            "integer" | "number" => Kind::Number {
                is_integer: name == "integer",
                multiple_of: typed(members, "multipleOf", "a number", Json::as_number)?,
            },
            "object" => Kind::Object(Box::new(self.object(at, members)?)),
            "array" => self.array(at, members)?,
            other => {
                let known = "null, boolean, string, integer, number, object or array";
                return Err(SchemaError::Invalid(format!("the type {} is unknown; use {known}", excerpt(other))));
            }
        };

        let bounds = bounds(members, kind.name())?;
        let id = self.add(kind);
        self.nodes[id].bounds = bounds;
        self.nodes[id].is_connect_bytes = members.get("connect.type").and_then(Json::as_str) == Some("bytes");
        Ok(id)
    }

    fn array(&mut self, at: &Located<'a>, members: &'a Members) -> Result<Kind, SchemaError> {
        let (prefix, rest) = match members.get("items") {
            Some(Json::Array(prefix)) => (Some(&prefix[..]), "additionalItems"),
            _ => (typed(members, "prefixItems", "an array", Json::as_array)?, "items"),
        };

        Ok(Kind::Array {
            prefix: self.list(at, "items", prefix.unwrap_or_default())?,
            rest: self.member(at, &[rest, "unevaluatedItems"])?.unwrap_or(ANY),
            is_unique: members.get("uniqueItems") == Some(&Json::Bool(true)),
        })
    }

    fn object(&mut self, at: &Located<'a>, members: &'a Members) -> Result<Object, SchemaError> {
        let entries = |keyword| Ok(typed(members, keyword, "an object", Json::as_object)?.into_iter().flatten());
        let mut object = Object {
            properties: IndexMap::new(),
            patterns: IndexMap::new(),
            rest: self.member(at, &["additionalProperties", "unevaluatedProperties"])?.unwrap_or(ANY),
            required: strings(members, "required")?,
            dependent_required: IndexMap::new(),
            dependent_schemas: IndexMap::new(),
        };

        for (name, json) in entries("properties")? {
            object.properties.insert(name.clone(), self.child(at, name, json)?);
        }
        for (pattern, json) in entries("patternProperties")? {
            self.patterns += 1;
            let compile = || RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).build().ok();
            let regex = (self.patterns <= MAX_PATTERNS).then(compile).flatten();
            object.patterns.insert(pattern.clone(), (regex, self.child(at, pattern, json)?));
        }

        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            let Some(dependencies) = typed(members, keyword, "an object", Json::as_object)? else { continue };
            for (name, json) in dependencies {
                if json.as_array().is_some() {
                    object.dependent_required.insert(name.clone(), strings(dependencies, name)?);
                } else {
                    object.dependent_schemas.insert(name.clone(), self.child(at, name, json)?);
                }
            }
        }
        Ok(object)
    }

    fn child(&mut self, at: &Located<'a>, name: &str, json: &'a Json) -> Result<NodeId, SchemaError> {
        self.schema(&self.resources.enter(at, json)?).map_err(|error| error.within(excerpt(name)))
    }

    /// The schema of the first keyword that is present.
    fn member(&mut self, at: &Located<'a>, keywords: &[&str]) -> Result<Option<NodeId>, SchemaError> {
        let found = keywords.iter().find_map(|keyword| Some((keyword, at.json.get(keyword)?)));
        found.map(|(keyword, json)| self.child(at, keyword, json)).transpose()
    }

    fn list(&mut self, at: &Located<'a>, keyword: &str, listed: &'a [Json]) -> Result<Vec<NodeId>, SchemaError> {
        listed.iter().map(|json| self.child(at, keyword, json)).collect()
    }
}

fn bounds(members: &Members, of: &str) -> Result<Vec<(&'static Bound, f64)>, SchemaError> {
    let mut found = Vec::new();
    for bound in BOUNDS.iter().filter(|bound| bound.of == of) {
        // In draft 4, `exclusiveMaximum` is a flag of `maximum`.
        let keyword = match members.get(bound.keyword) {
            Some(Json::Bool(false)) if bound.keyword.starts_with("exclusive") => continue,
            Some(Json::Bool(true)) if bound.keyword == "exclusiveMaximum" => "maximum",
            Some(Json::Bool(true)) if bound.keyword == "exclusiveMinimum" => "minimum",
            _ => bound.keyword,
        };
        found.extend(typed(members, keyword, "a number", Json::as_number)?.map(|value| (bound, value)));
    }
    Ok(found)
}

fn typed<'a, T>(
    members: &'a Members,
    keyword: &str,
    expected: &str,
    read: impl FnOnce(&'a Json) -> Option<T>,
) -> Result<Option<T>, SchemaError> {
    let invalid = || SchemaError::Invalid(format!("{} must be {expected}", excerpt(keyword)));
    members.get(keyword).map(|value| read(value).ok_or_else(invalid)).transpose()
}

fn strings(members: &Members, keyword: &str) -> Result<IndexSet<String>, SchemaError> {
    let read = |json: &Json| json.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect();
    Ok(typed(members, keyword, "an array of strings", read)?.unwrap_or_default())
}
