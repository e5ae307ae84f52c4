//! Decides whether a field's default is a value of its type.

use super::model::{AvroSchema, Field, Kind, TypeId};
use crate::comparison::Effort;
use crate::error::{SchemaError, excerpt};
use crate::json::Json;
use crate::limits::MAX_VALUE_DEPTH;

/// The strings that are values of an enum.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Symbols {
    Declared,
    /// Java's parser accepts any as a default, and only its reader fails.
    Any,
}

impl AvroSchema {
    pub(super) fn check_defaults(&self, effort: &mut Effort) -> Result<(), SchemaError> {
        for record in &self.types[self.first_own..] {
            let Kind::Record { fields, .. } = &record.kind else { continue };
            for (name, field) in fields {
                if let Some(default) = &field.default
                    && !self.is_value(field.kind, default, Symbols::Any, 0, effort)?
                {
                    let default = excerpt(&default.to_string());
                    let kind = self.types[field.kind].full_name();
                    let why = format!("field {name}: the default {default} is not a value of the type {kind}");
                    return Err(SchemaError::Invalid(why).within(record.full_name()));
                }
            }
        }
        Ok(())
    }

    /// Whether a reader can fill in the field.
    pub(super) fn has_default(&self, field: &Field, effort: &mut Effort) -> Result<bool, SchemaError> {
        field
            .default
            .as_ref()
            .map_or(Ok(false), |default| self.is_value(field.kind, default, Symbols::Declared, 0, effort))
    }

    fn is_value(
        &self,
        id: TypeId,
        value: &Json,
        symbols: Symbols,
        depth: usize,
        effort: &mut Effort,
    ) -> Result<bool, SchemaError> {
        effort.spend(1)?;
        if depth > MAX_VALUE_DEPTH {
            return Ok(false);
        }

        let parts: Vec<(TypeId, Option<&Json>)> = match (&self.types[id].kind, value) {
            (Kind::Union(branches), _) => {
                for branch in branches {
                    if self.is_value(*branch, value, symbols, depth + 1, effort)? {
                        return Ok(true);
                    }
                }
                return Ok(false);
            }
            (Kind::Array(item), Json::Array(items)) => items.iter().map(|value| (*item, Some(value))).collect(),
            (Kind::Map(item), Json::Object(members)) => members.values().map(|value| (*item, Some(value))).collect(),
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                fields.iter().map(|(name, field)| (field.kind, members.get(name).or(field.default.as_ref()))).collect()
            }
            (Kind::Enum { .. }, Json::Text(_)) if symbols == Symbols::Any => return Ok(true),
            (kind, _) => return Ok(is_scalar(kind, value)),
        };

        effort.spend(parts.len())?;
        for (kind, value) in parts {
            if !value.map_or(Ok(false), |value| self.is_value(kind, value, symbols, depth + 1, effort))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_scalar(kind: &Kind, value: &Json) -> bool {
    match (kind, value) {
        (Kind::Null, Json::Null) | (Kind::Boolean, Json::Bool(_)) => true,
        (Kind::Float | Kind::Double, Json::Number(_)) => true,
        (Kind::Bytes | Kind::String | Kind::Fixed(_), Json::Text(_)) => true,
        (Kind::Int, _) => value.as_number::<i32>().is_some(),
        (Kind::Long, _) => value.as_number::<i64>().is_some(),
        (Kind::Float | Kind::Double, Json::Text(text)) => text.parse::<f64>().is_ok(),
        (Kind::Enum { symbols, .. }, Json::Text(symbol)) => symbols.contains(symbol),
        _ => false,
    }
}
