//! Whether one Protobuf schema reads the messages of another, by the rules of Confluent's registry.

use std::collections::HashSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};

use super::schema::ProtobufSchema;
use crate::comparison::{self, Difference, Effort, Outcome, Sides};
use crate::error::SchemaError;

/// By the full names of the reader's and the writer's message.
type Comparison<'a> = comparison::Comparison<'a, [String; 2]>;

impl ProtobufSchema {
    pub fn differences(
        &self,
        writer: &ProtobufSchema,
        sides: Sides<'_>,
        effort: &mut Effort,
    ) -> Result<Vec<Difference>, SchemaError> {
        let mut cx = Comparison::new(sides, effort);
        let package = self.file.package_name();
        if package != writer.file.package_name() {
            let written = writer.file.package_name();
            cx.report("PACKAGE_CHANGED", |r, w| format!("{r} has the package {package:?}, and {w} {written:?}"));
        }

        for written in writer.messages() {
            let name = local_name(&written);
            let full_name = if package.is_empty() { name.to_owned() } else { format!("{package}.{name}") };
            match self.file.parent_pool().get_message_by_name(&full_name).filter(|it| it.parent_file() == self.file) {
                Some(read) => cx.at(name, |cx| compare_messages(cx, &read, &written))?,
                None => cx.report_at(name, "MESSAGE_REMOVED", |r, w| format!("{r} lacks this message of {w}")),
            }
        }
        Ok(cx.finish())
    }
}

/// Without its package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// Not the one that proto3 gives an `optional` field.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|_| !field.field_descriptor_proto().proto3_optional())
}

fn compare_messages(cx: &mut Comparison<'_>, reader: &MessageDescriptor, writer: &MessageDescriptor) -> Outcome {
    cx.pair([reader, writer].map(|message| message.full_name().to_owned()), |cx| {
        cx.spend(reader.fields().len() + writer.fields().len())?;
        for written in writer.fields() {
            match reader.get_field(written.number()) {
                Some(read) => cx.at(read.name(), |cx| compare_fields(cx, &read, &written))?,
                None if written.cardinality() == Cardinality::Required => {
                    cx.report_at(written.name(), "REQUIRED_FIELD_REMOVED", |r, w| {
                        format!("{r} lacks this required field of {w}")
                    });
                }
                None => {}
            }
        }

        for added in reader.fields().filter(|read| writer.get_field(read.number()).is_none()) {
            if added.cardinality() == Cardinality::Required {
                cx.report_at(added.name(), "REQUIRED_FIELD_ADDED", |r, w| {
                    format!("{r} requires this field, which {w} lacks")
                });
            }
        }

        check_removed_members(cx, reader, writer);
        check_merged_members(cx, reader, writer);
        Ok(())
    })
}

/// A reader could not tell a member that it lacks from an empty oneof. A whole oneof may be removed.
fn check_removed_members(cx: &mut Comparison<'_>, reader: &MessageDescriptor, writer: &MessageDescriptor) {
    let kept_names: HashSet<String> = reader.oneofs().map(|oneof| oneof.name().to_owned()).collect();
    for written in writer.oneofs() {
        let members = written.fields().filter(|field| oneof(field).is_some());
        let (kept, removed): (Vec<_>, Vec<_>) = members.partition(|field| reader.get_field(field.number()).is_some());

        for field in removed.iter().filter(|_| !kept.is_empty() || kept_names.contains(written.name())) {
            cx.report_at(field.name(), "ONEOF_FIELD_REMOVED", |r, w| {
                format!("{r} lacks this member of the oneof {} of {w}", written.name())
            });
        }
    }
}

/// Of two fields that a writer can set together, a reader's oneof keeps only one.
fn check_merged_members(cx: &mut Comparison<'_>, reader: &MessageDescriptor, writer: &MessageDescriptor) {
    for read in reader.oneofs() {
        let mut single_fields = 0;
        let mut oneofs = HashSet::new();
        for written in read.fields().filter_map(|field| writer.get_field(field.number())) {
            match oneof(&written) {
                Some(oneof) => _ = oneofs.insert(oneof.name().to_owned()),
                None => single_fields += 1,
            }
        }

        if single_fields + oneofs.len() > 1 {
            let kind =
                if single_fields > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" };
            cx.report_at(read.name(), kind, |r, w| format!("this oneof of {r} has fields that {w} can set together"));
        }
    }
}

fn compare_fields(cx: &mut Comparison<'_>, read: &FieldDescriptor, written: &FieldDescriptor) -> Outcome {
    let mut mismatch = |kind| {
        let describe = |r: &str, w: &str| {
            format!("field {} is {} in {r}, and {} in {w}", read.number(), describe(read), describe(written))
        };
        cx.report(kind, describe);
    };

    match (read.kind(), written.kind()) {
        _ if read.is_map() != written.is_map() => mismatch("FIELD_KIND_CHANGED"),
        (Kind::Message(reader), Kind::Message(writer)) if read.is_map() => {
            for (read, written) in reader.fields().zip(writer.fields()) {
                cx.at(read.name(), |cx| compare_fields(cx, &read, &written))?;
            }
        }
        (Kind::Message(reader), Kind::Message(writer)) if local_name(&reader) == local_name(&writer) => {
            compare_messages(cx, &reader, &writer)?;
        }
        (Kind::Message(_), Kind::Message(_)) => mismatch("FIELD_NAMED_TYPE_CHANGED"),
        (Kind::Message(_), _) | (_, Kind::Message(_)) => mismatch("FIELD_KIND_CHANGED"),
        (reader, writer) if encoding(&reader) != encoding(&writer) => mismatch("FIELD_SCALAR_KIND_CHANGED"),
        (Kind::String | Kind::Bytes, _) => {}
        _ if label(read).zip(label(written)).is_some_and(|(read, written)| read != written) => {
            mismatch("FIELD_NUMERIC_LABEL_CHANGED");
        }
        _ => {}
    }
    Ok(())
}

/// One type for all that read each other's values.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

/// `None` if the text has none.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_proto2 = field.parent_file().syntax() == Syntax::Proto2;
    match field.cardinality() {
        Cardinality::Repeated => Some("repeated"),
        Cardinality::Required => Some("required"),
        Cardinality::Optional if field.field_descriptor_proto().proto3_optional() => Some("optional"),
        Cardinality::Optional => (is_proto2 && field.containing_oneof().is_none()).then_some("optional"),
    }
}

fn describe(field: &FieldDescriptor) -> String {
    match label(field) {
        _ if field.is_map() => "a map".to_owned(),
        Some(label) => format!("{label} {:?}", field.kind()),
        None => format!("{:?}", field.kind()),
    }
}
