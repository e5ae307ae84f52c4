//! Items and their values. The names of the variants are a stored format.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, DecodeError};
use crate::number::Number;

/// What DynamoDB counts for a list or a map besides its members.
const CONTAINER_BYTES: usize = 3;
/// The memory of a decoded value, and of the first node of a B-tree.
const VALUE_BYTES: usize = 64;
const NODE_BYTES: usize = 704;

pub type Item = BTreeMap<String, Value>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    #[serde(rename = "S")]
    Text(String),
    #[serde(rename = "N")]
    Number(Number),
    #[serde(rename = "B")]
    Binary(Bytes),
    #[serde(rename = "BOOL")]
    Bool(bool),
    #[serde(rename = "NULL")]
    Null,
    #[serde(rename = "SS")]
    TextSet(BTreeSet<String>),
    #[serde(rename = "L")]
    List(Vec<Value>),
    #[serde(rename = "M")]
    Map(Item),
}

impl Value {
    pub fn as_text(&self) -> Option<&str> {
        if let Value::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Value::Text(_) => "S",
            Value::Number(_) => "N",
            Value::Binary(_) => "B",
            Value::Bool(_) => "BOOL",
            Value::Null => "NULL",
            Value::TextSet(_) => "SS",
            Value::List(_) => "L",
            Value::Map(_) => "M",
        }
    }

    /// The result of `size()`.
    pub(crate) fn size(&self) -> Option<usize> {
        match self {
            Value::Text(text) => Some(text.encode_utf16().count()),
            Value::Binary(bytes) => Some(bytes.len()),
            Value::TextSet(set) => Some(set.len()),
            Value::List(list) => Some(list.len()),
            Value::Map(map) => Some(map.len()),
            Value::Number(_) | Value::Bool(_) | Value::Null => None,
        }
    }

    /// 1 for a value without members.
    pub(crate) fn depth(&self) -> usize {
        let deepest = match self {
            Value::List(list) => list.iter().map(Value::depth).max(),
            Value::Map(map) => map.values().map(Value::depth).max(),
            _ => None,
        };
        1 + deepest.unwrap_or(0)
    }

    /// The size by DynamoDB's rules.
    pub fn bytes(&self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::Number(number) => number.length().div_ceil(2) as usize + 1,
            Value::Binary(bytes) => bytes.len(),
            Value::Bool(_) | Value::Null => 1,
            Value::TextSet(set) => set.iter().map(String::len).sum(),
            Value::List(list) => CONTAINER_BYTES + list.iter().map(|value| value.bytes() + 1).sum::<usize>(),
            Value::Map(map) => CONTAINER_BYTES + map.len() + item_bytes(map),
        }
    }
}

/// The size by DynamoDB's rules.
pub fn item_bytes(item: &Item) -> usize {
    item.iter().map(|(name, value)| name.len() + value.bytes()).sum()
}

/// Estimates the memory of a decoded item, without its texts.
pub(crate) fn tree_bytes(item: &Item) -> usize {
    NODE_BYTES + item.values().map(value_tree_bytes).sum::<usize>()
}

fn value_tree_bytes(value: &Value) -> usize {
    let members = match value {
        Value::TextSet(set) => NODE_BYTES + set.len() * VALUE_BYTES,
        Value::List(list) => list.iter().map(value_tree_bytes).sum(),
        Value::Map(map) => tree_bytes(map),
        _ => 0,
    };
    VALUE_BYTES + members
}

/// An item as the coordinator keeps it. A copy shares the bytes, so a read holds the lock only briefly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodedItem(pub(crate) Bytes);

impl EncodedItem {
    pub fn new(item: &Item) -> EncodedItem {
        EncodedItem(codec::encode(item).into_boxed_slice().into())
    }

    pub fn decode(&self) -> Result<Item, DecodeError> {
        codec::decode(&self.0)
    }
}
