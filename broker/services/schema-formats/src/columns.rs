//! The columns of a table whose records have several schemas.

use std::collections::HashMap;

use indexmap::IndexMap;
use millrace_records::schema_id::SchemaId;

use crate::decoder::{Decoder, Field};
use crate::json::{Json, Members};
use crate::plain::Format;
use crate::schema::Schema;
use crate::shape::{AMBIGUOUS, Shape, UNKNOWN};
use crate::source::{SchemaKind, Style};

/// A schema adds no columns if all of them would then exceed this size. Each field counts with its name.
const MAX_BYTES: usize = 256 << 10;
const FIELD_BYTES: usize = 128;

/// The fields of all added schemas, in their first order, each with a type that holds all its values.
#[derive(Debug, Default)]
pub struct Columns {
    /// By id and the message of Protobuf, whether the schema fitted.
    seen: HashMap<(SchemaId, Vec<i32>), bool>,
    fields: IndexMap<String, Shape>,
}

impl Columns {
    pub fn fields(&self) -> &IndexMap<String, Shape> {
        &self.fields
    }

    /// Adds the schema of a record. Returns false if it is not loaded, would make the columns too many, or has
    /// decimals and no columns.
    pub fn add(&mut self, decoder: &Decoder, field: Field<'_>) -> bool {
        let (Some(id), Ok(schema)) = (field.schema_id(), decoder.schema(field)) else { return false };
        let payload = field.payload();
        let key = (id, schema.message_path(&payload));
        if let Some(fitted) = self.seen.get(&key) {
            return *fitted;
        }

        let fits = match schema.shape(Some(&payload)) {
            shape @ Shape::Record(_) => self.add_shape(shape),
            _ => !has_decimal(&schema),
        };
        self.seen.insert(key, fits);
        fits
    }

    /// After [`Columns::add`], adds that record's labels and Protobuf extensions. One that cannot be decoded has none.
    pub fn add_labels(&mut self, decoder: &Decoder, field: Field<'_>) {
        if decoder.schema(field).is_ok_and(|schema| schema.kind() == SchemaKind::Protobuf)
            && let Ok(decoded) = decoder.decode(field, Format::Schema)
            && (decoded.text.contains("\"@") || decoded.text.contains("\"["))
            && let Ok(Json::Object(members)) = Json::parse(&decoded.text)
        {
            label_record(&mut self.fields, &members);
        }
    }

    /// Of Protobuf, it adds the first message.
    pub fn add_schema(&mut self, schema: &Schema) {
        self.add_shape(schema.shape(None));
    }

    /// Only a record has columns.
    fn add_shape(&mut self, shape: Shape) -> bool {
        let merged = Shape::Record(self.fields.clone()).merge(shape);
        let fits = bytes(&merged) <= MAX_BYTES;
        if let (true, Shape::Record(fields)) = (fits, merged) {
            self.fields = fields;
        }
        fits
    }
}

fn has_decimal(schema: &Schema) -> bool {
    schema.kind() == SchemaKind::Avro
        && schema.print(Style::Resolved).map_or(true, |text| text.contains(r#""logicalType":"decimal""#))
}

fn label_record(fields: &mut IndexMap<String, Shape>, members: &Members) {
    for (name, value) in members {
        match fields.get_mut(name) {
            Some(shape) => label_value(shape, value),
            None if [AMBIGUOUS, UNKNOWN].contains(&name.as_str()) || name.starts_with('[') => {
                _ = fields.insert(name.clone(), Shape::Any)
            }
            None => {}
        }
    }
}

fn label_value(shape: &mut Shape, value: &Json) {
    match (shape, value) {
        (Shape::Record(fields), Json::Object(members)) => label_record(fields, members),
        (Shape::Map(element), Json::Object(members)) => members.values().for_each(|it| label_value(element, it)),
        (Shape::List(element), Json::Array(items)) => items.iter().for_each(|it| label_value(element, it)),
        _ => {}
    }
}

fn bytes(shape: &Shape) -> usize {
    match shape {
        Shape::List(element) | Shape::Map(element) => bytes(element),
        Shape::Record(fields) => fields.iter().map(|(name, field)| FIELD_BYTES + name.len() + bytes(field)).sum(),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::{Checks, Source};

    fn with_property(name: &str, kind: &str) -> Schema {
        let text = serde_json::json!({"properties": {name: {"type": kind}}}).to_string();
        Schema::parse(&Source::new(SchemaKind::Json, &text), Checks::Strict).unwrap()
    }

    #[test]
    fn a_schema_past_the_limit_changes_no_column() {
        let mut columns = Columns::default();
        for (name, kind) in [("a", "integer"), (&"b".repeat(MAX_BYTES), "string"), ("c", "boolean"), ("a", "string")] {
            columns.add_schema(&with_property(name, kind));
        }

        let fields: Vec<_> = columns.fields().iter().map(|(name, shape)| (name.as_str(), shape.clone())).collect();
        assert_eq!(fields, [("a", Shape::Any), ("c", Shape::Boolean)]);
    }
}
