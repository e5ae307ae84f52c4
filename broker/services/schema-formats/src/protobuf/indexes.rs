//! Finds the type of a record. Its path in the file precedes the message's bytes.
//!
//! ```text
//! count:varint index:varint*  │  0 for the first message of the file
//! ```
//! Some clients count the types of maps and groups among the nested messages, and others do not. The stored text does
//! not say where those types were either. One path can therefore stand for several messages.

use std::collections::HashSet;

use millrace_records::record::{SliceSource, Source, put_varint, read_varint};
use prost_reflect::{FileDescriptor, MessageDescriptor};

/// Each takes a pass over the record.
pub(super) const MAX_CANDIDATES: usize = 8;

/// The messages that a payload may name, the most likely first, and the rest of the payload.
pub(super) fn read<'a>(file: &FileDescriptor, payload: &'a [u8]) -> Option<(Vec<MessageDescriptor>, &'a [u8])> {
    let mut source = SliceSource::new(payload);
    let count = next_index(&mut source)?;
    let first = if count == 0 { 0 } else { next_index(&mut source)? };

    let mut candidates = vec![file.messages().nth(first)?];
    for _ in 1..count {
        let index = next_index(&mut source)?;
        candidates = candidates.iter().flat_map(|parent| children_at(parent, index)).take(MAX_CANDIDATES).collect();
        candidates.first()?;
    }
    Some((candidates, &payload[source.position() as usize..]))
}

pub(super) fn write(kind: &MessageDescriptor, out: &mut Vec<u8>) {
    // A descriptor's path alternates between the kind of an element and its index.
    let indexes: Vec<i32> = kind.path().iter().skip(1).step_by(2).copied().collect();
    let indexes = if indexes == [0] { &[][..] } else { &indexes };

    put_varint(out, indexes.len() as i32);
    for index in indexes {
        put_varint(out, *index);
    }
}

fn next_index(source: &mut SliceSource<'_>) -> Option<usize> {
    usize::try_from(read_varint(source).ok()?).ok()
}

fn children_at(parent: &MessageDescriptor, index: usize) -> Vec<MessageDescriptor> {
    let groups = parent.fields().filter(|field| field.is_group());
    let groups: HashSet<String> =
        groups.filter_map(|field| Some(field.kind().as_message()?.name().to_owned())).collect();
    let declared: Vec<_> =
        parent.child_messages().filter(|it| !it.is_map_entry() && !groups.contains(it.name())).collect();

    // Any number of the implied types may precede the message.
    let implied = parent.child_messages().len() - declared.len();
    let mut found: Vec<_> =
        (index.saturating_sub(implied)..=index).rev().filter_map(|at| declared.get(at).cloned()).collect();

    let counted = parent.child_messages().nth(index).filter(|child| !child.is_map_entry());
    found.sort_by_key(|child| Some(child) != counted.as_ref());
    // A record can be a group, but hardly ever is.
    found.extend(counted.filter(|child| groups.contains(child.name())));
    found
}
