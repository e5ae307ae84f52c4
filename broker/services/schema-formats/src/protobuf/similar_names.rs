//! `prost-reflect` rejects proto3 fields whose names differ only in case and underscores, and `protoc` accepts them.
//! Such a field gets another name in the descriptor pool. Every field of that pool then has its own as its JSON name.

use std::collections::HashSet;

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use super::file::ProtoFile;

/// Which name of a field in the pool is the one that was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WrittenName {
    Name,
    JsonName,
}

/// Returns whether it renamed a field.
pub fn rename(file: &mut ProtoFile, written: WrittenName) -> bool {
    let is_proto3 = file.proto.syntax() == "proto3";
    let mut has_renamed = false;

    file.for_each_message(&mut |message| {
        let mut seen = HashSet::new();
        for field in &mut message.field {
            if written == WrittenName::JsonName {
                field.json_name.clone_from(&field.name);
            }

            if is_proto3 && !seen.insert(field.name().replace('_', "").to_ascii_lowercase()) {
                field.name = Some(format!("{}_field{}", field.name(), field.number()));
                has_renamed = true;
            }
        }
    });
    has_renamed
}

/// Undoes [`rename`] in `resolved`, which is `written` from the pool.
pub fn restore(resolved: &FileDescriptorProto, written: &ProtoFile) -> FileDescriptorProto {
    let mut file = resolved.clone();
    restore_messages(&mut file.message_type, &written.proto.message_type);
    file
}

fn restore_messages(resolved: &mut [DescriptorProto], written: &[DescriptorProto]) {
    for (message, written) in resolved.iter_mut().zip(written) {
        for (field, written) in message.field.iter_mut().zip(&written.field) {
            field.name.clone_from(&written.name);
            field.json_name.clone_from(&written.json_name);
        }
        restore_messages(&mut message.nested_type, &written.nested_type);
    }
}
