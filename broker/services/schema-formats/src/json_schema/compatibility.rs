//! Whether one JSON Schema allows every value that another allows, by the rules of Confluent's registry.

use std::collections::HashSet;

use super::model::{JsonSchema, Kind, Node, NodeId, Object};
use crate::comparison::{self, Difference, Effort, Outcome, Policy, Sides};
use crate::error::{SchemaError, excerpt};

/// By the two nodes, and by whether `not` has swapped the schemas.
type Comparison<'a> = comparison::Comparison<'a, (NodeId, NodeId, bool)>;

/// For a quotient of two decimal fractions.
const ROUNDING_ERROR: f64 = 1e-9;

impl JsonSchema {
    pub fn differences(
        &self,
        writer: &JsonSchema,
        sides: Sides<'_>,
        policy: Policy,
        effort: &mut Effort,
    ) -> Result<Vec<Difference>, SchemaError> {
        let mut cx = Comparison::new(sides, effort);
        Inclusion { reader: self, writer, policy, is_swapped: false }.compare(&mut cx, self.root, writer.root)?;
        Ok(cx.finish())
    }
}

#[derive(Clone, Copy)]
struct Inclusion<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    policy: Policy,
    is_swapped: bool,
}

impl Inclusion<'_> {
    fn swapped(self) -> Self {
        Inclusion { reader: self.writer, writer: self.reader, is_swapped: !self.is_swapped, ..self }
    }

    fn compare(self, cx: &mut Comparison<'_>, read: NodeId, written: NodeId) -> Outcome {
        let read = self.reader.target(read);
        let written = self.writer.target(written);
        cx.pair((read, written, self.is_swapped), |cx| self.compare_combined(cx, read, written))
    }

    fn allows(self, cx: &mut Comparison<'_>, read: NodeId, written: NodeId) -> Result<bool, SchemaError> {
        cx.passes(|cx| self.compare(cx, read, written))
    }

    fn compare_combined(self, cx: &mut Comparison<'_>, read: NodeId, written: NodeId) -> Outcome {
        match (self.reader.kind(read), self.writer.kind(written)) {
            (Kind::Any, _) | (_, Kind::Never) => Ok(()),
            (Kind::OneOf(alternatives), Kind::AnyOf(branches)) if branches.len() > 1 => {
                for alternative in alternatives {
                    if self.allows(cx, *alternative, written)? {
                        return Ok(());
                    }
                }
                cx.report("COMBINED_TYPE_CHANGED", |r, w| format!("{r} requires exactly one alternative, and {w} not"));
                Ok(())
            }
            (_, Kind::AnyOf(branches) | Kind::OneOf(branches)) => {
                branches.iter().try_for_each(|branch| self.compare(cx, read, *branch))
            }
            (Kind::AllOf(parts), _) => parts.iter().try_for_each(|part| self.compare(cx, *part, written)),
            (Kind::AnyOf(branches) | Kind::OneOf(branches), kind) => {
                let parts = if let Kind::AllOf(parts) = kind { &parts[..] } else { &[] };
                let pairs = branches.iter().map(|branch| [*branch, written]).chain(parts.iter().map(|it| [read, *it]));
                self.find_match(cx, &pairs.collect::<Vec<_>>(), "SUM_TYPE_NARROWED", kind)
            }
            (kind, Kind::AllOf(parts)) => {
                let pairs: Vec<_> = parts.iter().map(|part| [read, *part]).collect();
                self.find_match(cx, &pairs, "PRODUCT_TYPE_EXTENDED", kind)
            }
            _ => self.compare_single(cx, &self.reader.nodes[read], &self.writer.nodes[written]),
        }
    }

    /// Passes if one pair does. Otherwise a single pair of the same kind gives the reasons.
    fn find_match(self, cx: &mut Comparison<'_>, pairs: &[[NodeId; 2]], code: &'static str, kind: &Kind) -> Outcome {
        cx.spend(pairs.len())?;
        for [read, written] in pairs {
            if self.allows(cx, *read, *written)? {
                return Ok(());
            }
        }

        let is_alike = |pair: &&[NodeId; 2]| self.reader.kind(pair[0]).name() == self.writer.kind(pair[1]).name();
        if let [[read, written]] = pairs.iter().filter(is_alike).collect::<Vec<_>>()[..] {
            return self.compare(cx, *read, *written);
        }
        cx.report(code, |r, w| format!("{r} does not allow every value of {w}: no subschema matches {}", kind.name()));
        Ok(())
    }

    fn compare_single(self, cx: &mut Comparison<'_>, read: &Node, written: &Node) -> Outcome {
        match (&read.kind, &written.kind) {
            (reader, writer) if reader.name() != writer.name() && read.is_connect_bytes && written.is_connect_bytes => {
                return Ok(());
            }
            (reader, writer) if reader.name() != writer.name() => {
                cx.report("TYPE_CHANGED", |r, w| format!("{r} allows {}, and {w} {}", reader.name(), writer.name()));
                return Ok(());
            }
            (Kind::String { pattern: Some(pattern) }, Kind::String { pattern: old })
                if old.as_ref() != Some(pattern) =>
            {
                let code = if old.is_some() { "PATTERN_CHANGED" } else { "PATTERN_ADDED" };
                cx.report(code, |r, w| format!("{r} requires the pattern {}, and {w} does not", excerpt(pattern)));
            }
            (Kind::Number { .. }, Kind::Number { .. }) => compare_numbers(cx, &read.kind, &written.kind),
            (Kind::Enum(reader), Kind::Enum(writer)) => compare_enums(cx, reader, writer)?,
            (Kind::Object(reader), Kind::Object(writer)) => {
                self.compare_properties(cx, reader, writer)?;
                self.compare_requirements(cx, reader, writer)?;
            }
            (Kind::Array { .. }, Kind::Array { .. }) => self.compare_arrays(cx, &read.kind, &written.kind)?,
            (Kind::Not(reader), Kind::Not(writer)) => {
                let excludes_no_more = self.swapped().allows(cx, *writer, *reader)?;
                if !excludes_no_more {
                    cx.report_at("not", "NOT_TYPE_EXTENDED", |r, w| format!("{r} excludes values that {w} allows"));
                }
            }
            (
                Kind::Conditional { test, then, otherwise },
                Kind::Conditional { test: old_test, then: old_then, otherwise: old },
            ) => {
                if !self.allows(cx, *test, *old_test)? || !self.swapped().allows(cx, *old_test, *test)? {
                    cx.report_at("if", "CONDITION_CHANGED", |r, w| format!("{r} has another condition than {w}"));
                }
                cx.at("then", |cx| self.compare(cx, *then, *old_then))?;
                cx.at("else", |cx| self.compare(cx, *otherwise, *old))?;
            }
            _ => {}
        }

        compare_bounds(cx, read, written);
        Ok(())
    }

    fn compare_arrays(self, cx: &mut Comparison<'_>, read: &Kind, written: &Kind) -> Outcome {
        let Kind::Array { prefix, rest, is_unique } = read else { return Ok(()) };
        let Kind::Array { prefix: old_prefix, rest: old_rest, is_unique: was_unique } = written else { return Ok(()) };
        if *is_unique && !was_unique {
            cx.report("UNIQUE_ITEMS_ADDED", |r, w| format!("{r} requires unique items, and {w} does not"));
        }

        for index in 0..prefix.len().max(old_prefix.len()) {
            let read = prefix.get(index).unwrap_or(rest);
            let written = old_prefix.get(index).unwrap_or(old_rest);
            cx.at(&index.to_string(), |cx| self.compare(cx, *read, *written))?;
        }
        cx.at("items", |cx| self.compare(cx, *rest, *old_rest))
    }

    fn compare_properties(self, cx: &mut Comparison<'_>, reader: &Object, writer: &Object) -> Outcome {
        let is_strict = self.policy == Policy::Strict;
        for (name, read) in &reader.properties {
            match writer.properties.get(name) {
                Some(written) => cx.at(name, |cx| self.compare(cx, *read, *written))?,
                None if is_strict => self.check_added(cx, name, *read, writer)?,
                None => {}
            }
        }
        for (pattern, (_, read)) in &reader.patterns {
            if let Some((_, written)) = writer.patterns.get(pattern) {
                cx.at(pattern, |cx| self.compare(cx, *read, *written))?;
            }
        }
        if !is_strict {
            return Ok(());
        }

        cx.spend(writer.properties.len())?;
        for (name, written) in writer.properties.iter().filter(|(name, _)| !reader.properties.contains_key(*name)) {
            self.check_removed(cx, name, *written, reader)?;
        }
        if !self.allows(cx, reader.rest, writer.rest)? {
            let is_closed = matches!(self.reader.kind(reader.rest), Kind::Never);
            let code = if is_closed { "ADDITIONAL_PROPERTIES_REMOVED" } else { "ADDITIONAL_PROPERTIES_NARROWED" };
            cx.report(code, |r, w| format!("{r} allows fewer additional properties than {w}"));
        }
        Ok(())
    }

    fn check_added(self, cx: &mut Comparison<'_>, name: &str, read: NodeId, writer: &Object) -> Outcome {
        for written in covering(cx, writer, name)? {
            if !self.allows(cx, read, written)? {
                let is_open = matches!(self.writer.kind(written), Kind::Any);
                let code = if is_open {
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"
                } else {
                    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
                };
                cx.report_at(name, code, |r, w| {
                    format!("{r} restricts this property, which {w} allows as an additional one with other values")
                });
            }
        }
        Ok(())
    }

    fn check_removed(self, cx: &mut Comparison<'_>, name: &str, written: NodeId, reader: &Object) -> Outcome {
        for read in covering(cx, reader, name)? {
            if !self.allows(cx, read, written)? {
                let is_closed = matches!(self.reader.kind(read), Kind::Never);
                let code = if is_closed {
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"
                } else {
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"
                };
                cx.report_at(name, code, |r, w| {
                    format!("{r} lacks this property of {w}, and does not allow its values as an additional one")
                });
            }
        }
        Ok(())
    }

    fn compare_requirements(self, cx: &mut Comparison<'_>, reader: &Object, writer: &Object) -> Outcome {
        cx.spend(reader.required.len())?;
        for name in reader.required.difference(&writer.required) {
            let has_default =
                |id: &NodeId| [*id, self.reader.target(*id)].iter().any(|it| self.reader.nodes[*it].has_default);
            if !reader.properties.get(name).is_some_and(has_default) {
                cx.report_at(name, "REQUIRED_ATTRIBUTE_ADDED", |r, w| {
                    format!("{r} requires this property without a default, and {w} does not require it")
                });
            }
        }

        for (name, needed) in &reader.dependent_required {
            cx.spend(needed.len() + 1)?;
            if !writer.dependent_required.get(name).map_or(needed.is_empty(), |old| needed.is_subset(old)) {
                cx.report_at(name, "DEPENDENCY_ARRAY_EXTENDED", |r, w| {
                    format!("with this property, {r} requires others that {w} does not")
                });
            }
        }
        for (name, read) in &reader.dependent_schemas {
            let written = writer.dependent_schemas.get(name).copied().unwrap_or(super::model::ANY);
            cx.at(name, |cx| self.compare(cx, *read, written))?;
        }
        Ok(())
    }
}

/// The schemas that may apply to a property that the object does not declare.
fn covering(cx: &mut Comparison<'_>, object: &Object, name: &str) -> Result<Vec<NodeId>, SchemaError> {
    cx.spend(object.patterns.len() * name.len().max(1))?;
    let mut found = Vec::new();
    for (regex, schema) in object.patterns.values() {
        match regex {
            Some(regex) if regex.is_match(name) => return Ok(vec![*schema]),
            Some(_) => {}
            None => found.push(*schema),
        }
    }

    found.push(object.rest);
    Ok(found)
}

fn compare_numbers(cx: &mut Comparison<'_>, read: &Kind, written: &Kind) {
    let Kind::Number { is_integer, multiple_of } = *read else { return };
    let Kind::Number { is_integer: was_integer, multiple_of: old } = *written else { return };
    if is_integer && !was_integer {
        cx.report("TYPE_NARROWED", |r, w| format!("{r} allows integers, and {w} all numbers"));
    }

    let Some(factor) = multiple_of else { return };
    let is_whole = |quotient: f64| (quotient - quotient.round()).abs() <= quotient.abs() * ROUNDING_ERROR;
    if !old.is_some_and(|old| is_whole(old / factor)) {
        let code = if old.is_some() { "MULTIPLE_OF_CHANGED" } else { "MULTIPLE_OF_ADDED" };
        cx.report(code, |r, w| format!("{r} requires a multiple of {factor}, and {w} does not"));
    }
}

fn compare_enums(cx: &mut Comparison<'_>, reader: &HashSet<String>, writer: &HashSet<String>) -> Outcome {
    cx.spend(writer.iter().map(|value| value.len() / 64 + 1).sum())?;
    if let Some(missing) = writer.difference(reader).min() {
        cx.report("ENUM_ARRAY_NARROWED", |r, w| format!("{r} lacks the value {} of {w}", excerpt(missing)));
    }
    Ok(())
}

fn compare_bounds(cx: &mut Comparison<'_>, read: &Node, written: &Node) {
    for (bound, limit) in &read.bounds {
        let keyword = bound.keyword;
        match written.bounds.iter().find(|(old, _)| old.keyword == keyword) {
            None => cx.report(bound.added, |r, w| format!("{r} has {keyword} {limit}, and {w} has none")),
            Some((_, old)) if (bound.is_upper && limit < old) || (!bound.is_upper && limit > old) => {
                cx.report(bound.tightened, |r, w| format!("{r} has {keyword} {limit}, and {w} has {old}"));
            }
            Some(_) => {}
        }
    }
}
