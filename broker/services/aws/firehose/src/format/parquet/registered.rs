//! The column types for the fields of Avro, Protobuf and JSON schemas, and the values that they hold.

use indexmap::IndexMap;
use jaq_json::Val;
use millrace_formats::{Shape, float_holds};

use super::deserializer::{Deserializer, scaled};
use super::schema::Type;
use crate::json;

/// The deserializer names the columns, as it does for the keys of a record. Several fields can so share one.
pub fn struct_of(fields: &IndexMap<String, Shape>, deserializer: &Deserializer) -> Type {
    let mut columns: IndexMap<String, Shape> = IndexMap::new();
    for (name, shape) in fields {
        let column = columns.entry(deserializer.column(&Val::from(name.clone()))).or_insert_with(|| shape.clone());
        *column = column.clone().merge(shape.clone());
    }

    let typed = columns.into_iter().map(|(name, shape)| (name, type_of(&shape, deserializer)));
    Type::Struct(Vec::from_iter(typed).into())
}

fn type_of(shape: &Shape, deserializer: &Deserializer) -> Type {
    match shape {
        Shape::Boolean => Type::Boolean,
        Shape::Int => Type::Integer(32),
        Shape::Long => Type::Integer(64),
        Shape::Float => Type::Float,
        Shape::Double => Type::Double,
        Shape::Decimal { precision, scale } => Type::Decimal(*precision as u8, *scale as u8),
        Shape::Text | Shape::Any => Type::String,
        Shape::Bytes => Type::Binary,
        Shape::Date => Type::Date,
        Shape::Timestamp(_) | Shape::LocalTimestamp(_) => Type::Timestamp,
        Shape::List(element) => Type::List(Box::new(type_of(element, deserializer))),
        Shape::Map(value) => Type::Map(Box::new([Type::String, type_of(value, deserializer)])),
        Shape::Record(fields) => struct_of(fields, deserializer),
    }
}

/// Whether the conversion keeps the value. For a Glue table it may round and reshape one, because a user chose the type.
pub fn holds(kind: &Type, value: &Val, deserializer: &Deserializer) -> bool {
    match (kind, value) {
        (_, Val::Null) | (Type::String, _) | (Type::Boolean, Val::Bool(_)) | (Type::Integer(_), Val::Num(_)) => true,
        (Type::Binary | Type::Date | Type::Timestamp, Val::TStr(_)) => true,
        (Type::Float | Type::Double, Val::TStr(_)) => ["NaN", "Infinity", "-Infinity"].contains(&&*json::text(value)),
        (Type::Float, Val::Num(_)) => is_float(&json::text(value)),
        (Type::Double, Val::Num(_)) => is_double(&json::text(value)),
        (Type::Decimal(_, scale), Val::Num(_)) => scaled(&json::text(value), *scale).is_some_and(|(_, exact)| exact),
        (Type::List(element), Val::Arr(elements)) => elements.iter().all(|it| holds(element, it, deserializer)),
        (Type::Map(entry), Val::Obj(members)) => members.values().all(|it| holds(&entry[1], it, deserializer)),
        (Type::Struct(fields), Val::Obj(members)) => members.iter().all(|(key, member)| {
            let position = fields.position(&deserializer.column(key));
            position.is_some_and(|position| holds(&fields.list[position].1, member, deserializer))
        }),
        _ => false,
    }
}

/// Whether the nearest float prints as the same number. The two printers round a tie differently.
fn is_float(text: &str) -> bool {
    let Ok(float) = text.parse::<f32>() else { return false };
    float.is_finite()
        && (float.to_string().parse::<f64>() == text.parse()
            || serde_json::to_string(&float).is_ok_and(|it| it == text))
}

/// A fraction is as exact as a double can be. An integer must not change.
fn is_double(text: &str) -> bool {
    let is_integer = !text.contains(['.', 'e', 'E']);
    text.parse::<f64>().is_ok_and(|double| {
        double.is_finite() && float_holds(text, double) && (!is_integer || format!("{double:.0}") == text)
    })
}
