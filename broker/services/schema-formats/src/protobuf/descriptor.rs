//! Converts a serialized `FileDescriptorProto`, which the clients outside Java send, to the text of its file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::file::ProtoFile;
use super::options::quoted;
use super::print::print;
use crate::error::SchemaError;

const UNINTERPRETED: &str = "uninterpreted_option";

pub struct Serialized {
    pub imports: Vec<String>,
    bytes: Vec<u8>,
}

/// `None` if the text is no descriptor. The text of a file is never base64, because it has spaces or semicolons.
pub fn decode(text: &str) -> Option<Serialized> {
    let bytes = STANDARD.decode(text.trim()).ok()?;
    Some(Serialized { imports: FileDescriptorProto::decode(&bytes[..]).ok()?.dependency, bytes })
}

impl Serialized {
    /// `pool` has `descriptor.proto`. Custom options that it does not define are dropped.
    pub fn to_text(&self, pool: &DescriptorPool) -> Result<String, SchemaError> {
        Ok(print(&with_written_options(&self.bytes, pool)?))
    }
}

/// A serialized file, with one spelling of each option.
pub fn with_written_options(bytes: &[u8], pool: &DescriptorPool) -> Result<ProtoFile, SchemaError> {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let kind = kind.unwrap_or_else(|| FileDescriptorProto::default().descriptor());

    let mut file = DynamicMessage::decode(kind, bytes).map_err(invalid)?;
    uninterpret(&mut file).map_err(invalid)?;
    ProtoFile::new(file.transcode_to().map_err(invalid)?)
}

fn invalid(error: prost::DecodeError) -> SchemaError {
    SchemaError::Invalid(format!("invalid descriptor: {error}"))
}

/// Gives all options below `element` the form in which the parser returns them.
fn uninterpret(element: &mut DynamicMessage) -> Result<(), prost::DecodeError> {
    for (field, value) in element.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => *options = as_written(options)?,
            Value::List(children) => children.iter_mut().filter_map(Value::as_message_mut).try_for_each(uninterpret)?,
            _ => {}
        }
    }
    Ok(())
}

fn as_written(options: &DynamicMessage) -> Result<DynamicMessage, prost::DecodeError> {
    let mut written = DynamicMessage::new(options.descriptor());
    let Some(field) = options.descriptor().get_field_by_name(UNINTERPRETED) else { return Ok(written) };
    let Kind::Message(option_kind) = field.kind() else { return Ok(written) };

    let name = |name: &str, is_extension| NamePart { name_part: name.to_owned(), is_extension };
    let standard = options.fields().filter(|(field, _)| field.name() != UNINTERPRETED);
    let standard = standard.map(|(field, value)| (name(field.name(), false), field.kind(), value));
    let custom = options.extensions().map(|(field, value)| (name(field.full_name(), true), field.kind(), value));

    let mut listed = Vec::new();
    for (name, kind, value) in standard.chain(custom) {
        for item in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let mut option = UninterpretedOption { name: vec![name.clone()], ..UninterpretedOption::default() };
            match item {
                Value::Message(message) => option.aggregate_value = Some(members(message)),
                scalar => option.identifier_value = Some(tokens(&kind, scalar)),
            }

            let mut message = DynamicMessage::new(option_kind.clone());
            message.transcode_from(&option)?;
            listed.push(Value::Message(message));
        }
    }

    written.set_field(&field, Value::List(listed));
    Ok(written)
}

/// The text format, with a space between tokens and with sorted maps.
fn members(message: &DynamicMessage) -> String {
    let member = |(field, value): (prost_reflect::FieldDescriptor, &Value)| {
        format!("{} : {}", field.name(), tokens(&field.kind(), value))
    };
    let extensions = message
        .extensions()
        .map(|(field, value)| format!("[ {} ] : {}", field.full_name(), tokens(&field.kind(), value)));
    message.fields().map(member).chain(extensions).collect::<Vec<_>>().join(" ")
}

fn tokens(kind: &Kind, value: &Value) -> String {
    let list = |items: Vec<String>| format!("[ {} ]", items.join(" , "));
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => format!("{number:?}").to_lowercase(),
        Value::F64(number) => format!("{number:?}").to_lowercase(),
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|enumeration| enumeration.get_value(*number));
            known.map_or_else(|| number.to_string(), |known| known.name().to_owned())
        }
        Value::Message(message) => format!("{{ {} }}", members(message)),
        Value::List(items) => list(items.iter().map(|item| tokens(kind, item)).collect()),
        Value::Map(entries) => {
            let value_kind = kind.as_message().map_or(Kind::String, |entry| entry.map_entry_value_field().kind());
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_by_key(|(key, _)| *key);

            let entry = |(key, value): (&prost_reflect::MapKey, &Value)| {
                format!("{{ key : {} value : {} }}", tokens(kind, &key.clone().into()), tokens(&value_kind, value))
            };
            list(entries.into_iter().map(entry).collect())
        }
    }
}
