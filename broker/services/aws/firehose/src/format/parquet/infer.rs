//! Infers a schema that holds every value of the given records. A column with mixed types becomes a string.

use std::collections::{BTreeMap, HashSet};

use jaq_json::{Num, Val};

use super::deserializer::Deserializer;
use super::registered::holds;
use super::schema::{Fields, MAX_COLUMNS, Type};
use crate::json;
use crate::record::Record;

/// Readers limit the nesting of a schema. Deeper values are stored as JSON text.
const MAX_DEPTH: usize = 16;
/// A double holds an integer of this many bits exactly.
const EXACT_BITS: u8 = f64::MANTISSA_DIGITS as u8;

static UNKNOWN: Type = Type::Unknown;

/// The schema, and why records are not part of it, by their index. Those leave no trace in it. The columns of
/// `declared` come first and keep their types.
pub fn infer(deserializer: &Deserializer, declared: &Type, records: &[Record]) -> (Type, BTreeMap<usize, String>) {
    let mut inference = Inference::new();
    let mut widths = Vec::new();
    for (index, record) in records.iter().enumerate() {
        widths.push((inference.add(index, record_type(deserializer, declared, &record.data)), index));
    }

    // A wide record must not take the columns of all the others.
    if inference.is_full {
        inference = Inference::new();
        widths.sort_unstable();
        for (_, index) in widths {
            inference.add(index, record_type(deserializer, declared, &records[index].data));
        }
    }

    complete(&mut inference.schema);
    let mut schema = declared.clone();
    add_undeclared(&mut schema, inference.schema);
    (schema, inference.refused)
}

fn add_undeclared(declared: &mut Type, inferred: Type) {
    match (&mut *declared, inferred) {
        (Type::Unknown, inferred) => *declared = inferred,
        (Type::List(element), Type::List(inferred)) => add_undeclared(element, *inferred),
        (Type::Struct(fields), Type::Struct(inferred)) => {
            for (name, inferred) in inferred.list {
                let position = fields.insert(&name, Type::Unknown);
                add_undeclared(&mut fields.list[position].1, inferred);
            }
        }
        _ => {}
    }
}

struct Inference {
    schema: Type,
    fields: usize,
    /// A record was refused for its fields.
    is_full: bool,
    refused: BTreeMap<usize, String>,
}

impl Inference {
    fn new() -> Inference {
        Inference { schema: Type::Unknown, fields: 0, is_full: false, refused: BTreeMap::new() }
    }

    /// Returns the number of the record's fields.
    fn add(&mut self, index: usize, own: Result<Type, String>) -> usize {
        let own = match own {
            Ok(own) => own,
            Err(why) => {
                self.refused.insert(index, why);
                return 0;
            }
        };

        let width = new_fields(&Type::Unknown, &own);
        let fields = self.fields + new_fields(&self.schema, &own);
        if fields > MAX_COLUMNS {
            self.is_full = true;
            self.refused.insert(index, too_many_fields());
        } else {
            self.fields = fields;
            widen(&mut self.schema, own);
        }
        width
    }
}

fn too_many_fields() -> String {
    format!("the records have more than {MAX_COLUMNS} fields; use a Glue table")
}

fn record_type(deserializer: &Deserializer, declared: &Type, data: &[u8]) -> Result<Type, String> {
    let mut own = Type::Unknown;
    let mut fields = 0;
    for object in json::objects(data) {
        include(&mut own, declared, &object?, 0, &mut fields, deserializer)?;
    }
    Ok(own)
}

/// The conversion would refuse the record, after it has changed the schema.
fn check_keys(deserializer: &Deserializer, object: &Val) -> Result<(), String> {
    let Val::Obj(members) = object else { return Ok(()) };
    let mut seen = HashSet::new();
    let repeated = members.keys().find_map(|key| seen.replace(deserializer.column(key)));
    repeated.map_or(Ok(()), |column| Err(format!("several keys map to the column {column}")))
}

/// Widens `kind` for a value, and counts the new `fields`.
fn include(
    kind: &mut Type,
    declared: &Type,
    value: &Val,
    depth: usize,
    fields: &mut usize,
    deserializer: &Deserializer,
) -> Result<(), String> {
    match (declared, value) {
        (Type::Unknown, _) | (Type::Struct(_), Val::Obj(_)) | (Type::List(_), Val::Arr(_)) => {}
        _ if holds(declared, value, deserializer) => return Ok(()),
        _ => return Err(format!("the type that a schema gives the column cannot hold {value}")),
    }
    widen(kind, outer_type(value, depth));

    match (kind, value) {
        (Type::List(element), Val::Arr(elements)) => {
            let declared = if let Type::List(declared) = declared { declared } else { &UNKNOWN };
            for value in elements.iter() {
                include(element, declared, value, depth + 1, fields, deserializer)?;
            }
        }
        (Type::Struct(known), Val::Obj(members)) => {
            check_keys(deserializer, value)?;
            for (key, value) in members.iter() {
                let name = deserializer.column(key);
                *fields += usize::from(known.position(&name).is_none());
                if *fields > MAX_COLUMNS {
                    return Err(too_many_fields());
                }

                let position = known.insert(&name, Type::Unknown);
                include(&mut known.list[position].1, member(declared, &name), value, depth + 1, fields, deserializer)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn member<'a>(declared: &'a Type, name: &str) -> &'a Type {
    let Type::Struct(fields) = declared else { return &UNKNOWN };
    fields.position(name).map_or(&UNKNOWN, |position| &fields.list[position].1)
}

/// The type of a value, without that of its contents.
fn outer_type(value: &Val, depth: usize) -> Type {
    match value {
        Val::Null => Type::Unknown,
        Val::Bool(_) => Type::Boolean,
        Val::Num(Num::Int(number)) if number.unsigned_abs() as u64 <= 1 << EXACT_BITS => Type::Integer(EXACT_BITS),
        Val::Num(Num::Int(_)) => Type::Integer(64),
        Val::Num(Num::Dec(_) | Num::Float(_)) => Type::Double,
        Val::Arr(_) if depth < MAX_DEPTH => Type::List(Box::new(Type::Unknown)),
        Val::Obj(_) if depth < MAX_DEPTH => Type::Struct(Fields::default()),
        _ => Type::String,
    }
}

/// Makes `kind` hold the values of `other` too.
fn widen(kind: &mut Type, other: Type) {
    match (&mut *kind, other) {
        (_, Type::Unknown) | (Type::Boolean, Type::Boolean) => {}
        (Type::Double, Type::Double | Type::Integer(EXACT_BITS)) => {}
        (Type::Unknown, other) | (Type::Integer(EXACT_BITS), other @ Type::Double) => *kind = other,
        (Type::Integer(bits), Type::Integer(other)) => *bits = other.max(*bits),
        (Type::List(element), Type::List(other)) => widen(element, *other),
        (Type::Struct(fields), Type::Struct(other)) => {
            for (name, other) in other.list {
                let position = fields.insert(&name, Type::Unknown);
                widen(&mut fields.list[position].1, other);
            }
        }
        _ => *kind = Type::String,
    }
}

/// How many fields [`widen`] adds.
fn new_fields(kind: &Type, other: &Type) -> usize {
    let of_member = |known: Option<&Type>, other: &Type| match known {
        Some(known) => new_fields(known, other),
        None => 1 + new_fields(&Type::Unknown, other),
    };

    match (kind, other) {
        (Type::Unknown, Type::List(other)) => new_fields(kind, other),
        (Type::List(element), Type::List(other)) => new_fields(element, other),
        (Type::Unknown, Type::Struct(other)) => other.list.iter().map(|(_, other)| of_member(None, other)).sum(),
        (Type::Struct(fields), Type::Struct(other)) => {
            let known = |name: &str| fields.position(name).map(|position| &fields.list[position].1);
            other.list.iter().map(|(name, other)| of_member(known(name), other)).sum()
        }
        _ => 0,
    }
}

/// Makes strings of the types that Parquet cannot store: unknown ones and structs without fields.
fn complete(kind: &mut Type) {
    match kind {
        Type::List(element) => complete(element),
        Type::Struct(fields) if !fields.list.is_empty() => {
            for (_, kind) in &mut fields.list {
                complete(kind);
            }
        }
        Type::Unknown | Type::Struct(_) => *kind = Type::String,
        Type::Integer(bits) => *bits = 64,
        _ => {}
    }
}
