//! The columns of a Protobuf message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::schema::ProtobufSchema;
use super::similar_names::WrittenName;
use crate::shape::{Shape, ShapeBuilder};

type Builder = ShapeBuilder<MessageDescriptor>;

impl ProtobufSchema {
    /// Of the message that `payload` names, or else of the first one.
    pub fn shape(&self, payload: Option<&[u8]>) -> Shape {
        let named = self.message_of(payload.unwrap_or(&[0]));
        named.map_or(Shape::Any, |message| self.message_shape(&message, &mut Builder::new()))
    }

    fn message_shape(&self, message: &MessageDescriptor, builder: &mut Builder) -> Shape {
        let wrapped = message.get_field_by_name("value").filter(|_| message.name().ends_with("Value"));
        match (message.full_name().strip_prefix("google.protobuf."), wrapped) {
            (Some("Timestamp"), _) => Shape::Timestamp(9),
            (Some("Duration" | "FieldMask"), _) => Shape::Text,
            (Some(_), Some(wrapped)) if wrapped.kind().as_message().is_none() => {
                self.kind_shape(&wrapped.kind(), builder)
            }
            (Some(_), _) => Shape::Any,
            (None, _) => {
                let fields = message.fields().map(|field| (self.name_of(&field).to_owned(), field));
                builder.record(message.clone(), fields, |builder, field| self.field_shape(&field, builder))
            }
        }
    }

    fn field_shape(&self, field: &FieldDescriptor, builder: &mut Builder) -> Shape {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => builder.nested(|builder| {
                Shape::Map(Box::new(self.kind_shape(&entry.map_entry_value_field().kind(), builder)))
            }),
            kind if field.is_list() => builder.nested(|builder| Shape::List(Box::new(self.kind_shape(&kind, builder)))),
            kind => self.kind_shape(&kind, builder),
        }
    }

    fn kind_shape(&self, kind: &Kind, builder: &mut Builder) -> Shape {
        match kind {
            Kind::Bool => Shape::Boolean,
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Shape::Int,
            Kind::Uint32 | Kind::Fixed32 | Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Shape::Long,
            Kind::Uint64 | Kind::Fixed64 => Shape::Decimal { precision: 20, scale: 0 },
            Kind::Float => Shape::Float,
            Kind::Double => Shape::Double,
            Kind::String | Kind::Enum(_) => Shape::Text,
            Kind::Bytes => Shape::Bytes,
            Kind::Message(message) => self.message_shape(message, builder),
        }
    }

    fn name_of<'a>(&self, field: &'a FieldDescriptor) -> &'a str {
        match self.written_name {
            WrittenName::Name => field.name(),
            WrittenName::JsonName => field.json_name(),
        }
    }
}
