//! Infers a schema that holds every value of the given records. A column with mixed types becomes a string.

use jaq_json::{Num, Val};

use super::deserializer::Deserializer;
use super::schema::{Fields, MAX_COLUMNS, Type};
use crate::json;

/// Readers limit the nesting of a schema. Deeper values are stored as JSON text.
const MAX_DEPTH: usize = 16;

pub struct Inference<'a> {
    deserializer: &'a Deserializer,
    fields: usize,
}

impl Inference<'_> {
    pub fn new(deserializer: &Deserializer) -> (Inference<'_>, Type) {
        (Inference { deserializer, fields: 0 }, Type::Struct(Fields::default()))
    }

    /// Widens `schema` for a record. After an error the schema may have columns that stay null.
    pub fn add(&mut self, schema: &mut Type, data: &[u8]) -> Result<(), String> {
        json::objects(data).try_for_each(|object| self.widen(schema, &object?, 0))
    }

    fn widen(&mut self, kind: &mut Type, value: &Val, depth: usize) -> Result<(), String> {
        if *kind == Type::Unknown {
            *kind = match value {
                Val::Bool(_) => Type::Boolean,
                Val::Num(_) => Type::Integer(64),
                Val::Arr(_) if depth < MAX_DEPTH => Type::List(Box::new(Type::Unknown)),
                Val::Obj(_) if depth < MAX_DEPTH => Type::Struct(Fields::default()),
                _ => Type::Unknown,
            };
        }

        match (&mut *kind, value) {
            (_, Val::Null) | (Type::Boolean, Val::Bool(_)) => {}
            (Type::Integer(_) | Type::Double, Val::Num(Num::Int(_))) => {}
            (Type::Integer(_) | Type::Double, Val::Num(Num::Dec(_) | Num::Float(_))) => *kind = Type::Double,
            (Type::List(element), Val::Arr(elements)) => {
                for value in elements.iter() {
                    self.widen(element, value, depth + 1)?;
                }
            }
            (Type::Struct(fields), Val::Obj(members)) => {
                for (key, value) in members.iter() {
                    let name = self.deserializer.column(key);
                    if fields.position(&name).is_none() {
                        if self.fields == MAX_COLUMNS {
                            return Err(format!("the records have more than {MAX_COLUMNS} fields; use a Glue table"));
                        }
                        self.fields += 1;
                    }
                    let position = fields.insert(&name, Type::Unknown);
                    self.widen(&mut fields.list[position].1, value, depth + 1)?;
                }
            }
            _ => *kind = Type::String,
        }

        Ok(())
    }
}

/// Makes strings of the types that Parquet cannot store: unknown ones and structs without fields.
pub fn complete(kind: &mut Type) {
    match kind {
        Type::List(element) => complete(element),
        Type::Struct(fields) if !fields.list.is_empty() => {
            for (_, kind) in &mut fields.list {
                complete(kind);
            }
        }
        Type::Unknown | Type::Struct(_) => *kind = Type::String,
        _ => {}
    }
}
