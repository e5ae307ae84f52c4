//! Avro's schema resolution: whether a reader can read everything that a writer can write.

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};

use super::model::{AvroSchema, Field, Kind, Type, TypeId};
use crate::comparison::{self, Difference, Effort, Outcome, Sides};
use crate::error::{SchemaError, excerpt};

type Comparison<'a> = comparison::Comparison<'a, [TypeId; 2]>;
type Fields = IndexMap<String, Field>;

impl AvroSchema {
    pub fn differences(
        &self,
        writer: &AvroSchema,
        sides: Sides<'_>,
        effort: &mut Effort,
    ) -> Result<Vec<Difference>, SchemaError> {
        let mut cx = Comparison::new(sides, effort);
        Resolution { reader: self, writer }.compare(&mut cx, self.root, writer.root)?;
        Ok(cx.finish())
    }
}

struct Resolution<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
}

impl Resolution<'_> {
    fn compare(&self, cx: &mut Comparison<'_>, reader: TypeId, writer: TypeId) -> Outcome {
        cx.pair([reader, writer], |cx| self.compare_new(cx, reader, writer))
    }

    fn compare_new(&self, cx: &mut Comparison<'_>, reader_id: TypeId, writer_id: TypeId) -> Outcome {
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];

        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for branch in branches {
                    self.compare(cx, reader_id, *branch)?;
                }
            }
            (Kind::Union(branches), _) => self.compare_branch(cx, branches, writer_id)?,
            (Kind::Array(read), Kind::Array(written)) => cx.at("items", |cx| self.compare(cx, *read, *written))?,
            (Kind::Map(read), Kind::Map(written)) => cx.at("values", |cx| self.compare(cx, *read, *written))?,
            (read, written) if is_promotion(read, written) => {}
            (read, written) if read.name() != written.name() => {
                let read = reader.full_name();
                let written = writer.full_name();
                cx.report("TYPE_MISMATCH", |r, w| format!("{r} reads {read}, and {w} writes {written}"));
            }
            _ if !has_name_of(reader, writer) => {
                let read = reader.full_name();
                let written = writer.full_name();
                cx.report("NAME_MISMATCH", |r, w| {
                    format!("{r} has the name {read} without an alias for {written} of {w}")
                });
            }
            (Kind::Record { fields: read, .. }, Kind::Record { fields: written, .. }) => {
                self.compare_fields(cx, read, written)?;
            }
            (Kind::Enum { symbols: read, default: None }, Kind::Enum { symbols: written, .. }) => {
                compare_symbols(cx, read, written)?;
            }
            (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
                cx.report("FIXED_SIZE_MISMATCH", |r, w| format!("{r} reads {read} bytes, and {w} writes {written}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// A reader takes the branch with the writer's name if it has one, whether or not that fits.
    fn compare_branch(&self, cx: &mut Comparison<'_>, branches: &[TypeId], writer_id: TypeId) -> Outcome {
        let writer = &self.writer.types[writer_id];
        let branch = |id: &TypeId| &self.reader.types[*id];
        let same_kind = || branches.iter().filter(|id| branch(id).kind.name() == writer.kind.name());
        cx.spend(branches.len())?;

        let by_alias = same_kind().find(|id| has_alias_for(branch(id), writer));
        if let Some(id) = by_alias.or_else(|| same_kind().find(|id| branch(id).name() == writer.name())) {
            return self.compare(cx, *id, writer_id);
        }
        if branches.iter().any(|id| is_promotion(&branch(id).kind, &writer.kind)) {
            return Ok(());
        }

        // Java's reader finds a record in another namespace, but no enum and no fixed.
        let is_record = matches!(writer.kind, Kind::Record { .. });
        for id in same_kind().filter(|id| is_record && has_name_of(branch(id), writer)) {
            if cx.passes(|cx| self.compare(cx, *id, writer_id))? {
                return Ok(());
            }
        }

        let written = writer.full_name();
        cx.report("MISSING_UNION_BRANCH", |r, w| format!("the union of {r} has no branch for {written} of {w}"));
        Ok(())
    }

    fn compare_fields(&self, cx: &mut Comparison<'_>, read: &Fields, written: &Fields) -> Outcome {
        let aliases = read.iter().flat_map(|(name, field)| field.aliases.iter().filter(move |alias| *alias != name));
        cx.spend(aliases.clone().count())?;
        let mut renamed = HashSet::new();
        let ambiguous: HashSet<&String> = aliases.filter(|alias| !renamed.insert(*alias)).collect();

        for (name, field) in read {
            let own_name = Some(name).filter(|name| !renamed.contains(name));
            let names = own_name.into_iter().chain(field.aliases.iter().filter(|alias| *alias != name));
            let sources: Vec<_> = names.filter_map(|name| written.get_key_value(name)).collect();

            match sources[..] {
                [] if self.reader.has_default(field, cx.effort())? => {}
                [] => cx.report_at(name, "READER_FIELD_MISSING_DEFAULT_VALUE", |r, w| {
                    format!("{w} does not write this field, and {r} has no default for it")
                }),
                [(source, written)] if !ambiguous.contains(source) => {
                    cx.at(name, |cx| self.compare(cx, field.kind, written.kind))?;
                }
                _ => cx.report_at(name, "NAME_MISMATCH", |r, w| {
                    format!("the names and aliases of {r} do not match the fields of {w} one to one")
                }),
            }
        }
        Ok(())
    }
}

fn compare_symbols(cx: &mut Comparison<'_>, read: &IndexSet<String>, written: &IndexSet<String>) -> Outcome {
    cx.spend(written.len())?;
    let missing: Vec<&str> = written.difference(read).map(String::as_str).collect();
    if !missing.is_empty() {
        cx.report("MISSING_ENUM_SYMBOLS", |r, w| {
            format!("{w} can write {}, which {r} lacks, and its enum has no default", excerpt(&missing.join(", ")))
        });
    }
    Ok(())
}

fn is_promotion(read: &Kind, written: &Kind) -> bool {
    matches!(
        (written, read),
        (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
            | (Kind::Long, Kind::Float | Kind::Double)
            | (Kind::Float, Kind::Double)
            | (Kind::String, Kind::Bytes)
            | (Kind::Bytes, Kind::String)
    )
}

fn has_alias_for(reader: &Type, writer: &Type) -> bool {
    reader.named.as_ref().zip(writer.name()).is_some_and(|(named, name)| named.aliases.contains(name))
}

/// Namespaces may differ.
fn has_name_of(reader: &Type, writer: &Type) -> bool {
    reader.name().map(|name| &name.simple) == writer.name().map(|name| &name.simple) || has_alias_for(reader, writer)
}
