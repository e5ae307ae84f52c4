//! The types of `google.protobuf.Any` values that other subjects define.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use prost::Message;
use prost_reflect::{Kind, MessageDescriptor, Syntax};

use crate::protobuf::{ProtobufSchema, WrittenName};
use crate::source::{SchemaKind, Source};

/// Each lookup lists the registry. Beyond these, an `Any` is shown as its plain fields.
const MAX_LOOKUPS: usize = 64;
const MAX_SOURCE_BYTES: usize = 4 << 20;
/// The key of the field `type_url`.
const TYPE_URL_KEY: u8 = 0x0a;

/// By full name.
#[derive(Default)]
pub struct TypeCache(Mutex<HashMap<String, Arc<Candidates>>>);

struct Candidates {
    sources: Vec<Source>,
    bytes: usize,
    found: OnceLock<Option<(MessageDescriptor, WrittenName)>>,
}

pub fn has_any(source: &Source) -> bool {
    let mut texts = source.references.iter().map(|document| &document.text).chain([&source.text]);
    source.kind == SchemaKind::Protobuf && texts.any(|text| text.contains("google/protobuf/any.proto"))
}

impl TypeCache {
    /// A name in the payload that has not been looked up. It searches the bytes, because it must not parse a schema.
    pub fn next_missing(&self, payload: &[u8]) -> Option<String> {
        let known = self.0.lock();
        if known.len() >= MAX_LOOKUPS || known.values().map(|it| it.bytes).sum::<usize>() >= MAX_SOURCE_BYTES {
            return None;
        }

        let starts = (0..payload.len()).filter(|at| payload[*at] == TYPE_URL_KEY);
        let mut names = starts.filter_map(|at| type_name(&payload[at + 1..]));
        names.find(|name| !name.starts_with("google.protobuf.") && !known.contains_key(*name)).map(str::to_owned)
    }

    pub fn insert(&self, name: String, sources: Vec<Source>) {
        let bytes = sources.iter().map(Source::bytes).sum();
        self.0.lock().insert(name, Arc::new(Candidates { sources, bytes, found: OnceLock::new() }));
    }

    pub fn get(&self, name: &str) -> Option<(MessageDescriptor, WrittenName)> {
        let candidates = self.0.lock().get(name)?.clone();
        candidates.found.get_or_init(|| only_definition(name, &candidates.sources)).clone()
    }
}

/// From a string field that has the form `host/package.Message`.
fn type_name(mut field: &[u8]) -> Option<&str> {
    let length = usize::try_from(prost::encoding::decode_varint(&mut field).ok()?).ok()?;
    let url = field
        .get(..length)
        .filter(|url| url.iter().all(|byte| byte.is_ascii_alphanumeric() || b"./_-".contains(byte)))?;

    let (_, name) = str::from_utf8(url).ok()?.rsplit_once('/')?;
    Some(name).filter(|name| name.contains(char::is_uppercase))
}

/// `None` if subjects disagree, so that no user can change the meaning of another's type.
fn only_definition(name: &str, sources: &[Source]) -> Option<(MessageDescriptor, WrittenName)> {
    let mut found = sources.iter().filter_map(|source| ProtobufSchema::parse(source).ok()?.packed_type(name));
    let first = found.next()?;

    let expected = definitions(&first.0);
    found.all(|(other, names)| names == first.1 && definitions(&other) == expected).then_some(first)
}

/// Of every type and extension that a message of this type can contain, by full name.
fn definitions(root: &MessageDescriptor) -> BTreeMap<String, (Syntax, Vec<u8>)> {
    let mut found = BTreeMap::new();
    let mut pending = vec![Kind::Message(root.clone())];

    while let Some(kind) = pending.pop() {
        match kind {
            Kind::Enum(it) if !found.contains_key(it.full_name()) => {
                found.insert(
                    it.full_name().to_owned(),
                    (it.parent_file().syntax(), it.enum_descriptor_proto().encode_to_vec()),
                );
            }
            Kind::Message(it) if !found.contains_key(it.full_name()) => {
                let syntax = it.parent_file().syntax();
                found.insert(it.full_name().to_owned(), (syntax, it.descriptor_proto().encode_to_vec()));
                pending.extend(it.fields().map(|field| field.kind()));

                for extension in it.extensions() {
                    found.insert(
                        extension.full_name().to_owned(),
                        (syntax, extension.field_descriptor_proto().encode_to_vec()),
                    );
                    pending.push(extension.kind());
                }
            }
            _ => {}
        }
    }
    found
}
