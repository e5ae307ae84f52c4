//! What a front end asks of the coordinator, and the results.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::expression::{Condition, Edit, Update};
use crate::item::{EncodedItem, Item};
use crate::limits::{
    MAX_DEPTH, MAX_ITEM_BYTES, MAX_KEY_BYTES, MAX_TABLE_BYTES, MAX_TABLES, MAX_TOKENS, MAX_TOTAL_BYTES,
};
use crate::number::NumberError;
use crate::path::Path;

/// A table without its items. The names of the fields are a stored format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Random, so that it differs between a deleted table and its successor.
    pub id: u64,
    /// Increases with each change.
    pub version: u64,
    /// The name of the partition key, which is a string.
    pub key: String,
    pub index: Option<Index>,
    /// What only the front end reads.
    pub details: String,
    /// The name of the sort key, which is a string. From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sort_key: Option<String>,
    /// The principal whom the table is charged to. From `millrace.version` 22 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<String>,
}

/// A sparse index of the keys by another string attribute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub name: String,
    pub attribute: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    CreateTable {
        name: String,
        definition: Definition,
    },
    DescribeTable {
        name: String,
    },
    /// Replaces the definition that has the same id and the preceding version.
    AlterTable {
        name: String,
        definition: Definition,
    },
    DeleteTable {
        name: String,
        id: u64,
        version: u64,
    },
    ListTables,
    /// Applies all writes or none.
    Write {
        writes: Vec<Write>,
        token: Option<Token>,
    },
    Read {
        table: String,
        selection: Selection,
        after: Option<Item>,
        limit: usize,
        consistency: Consistency,
    },
}

impl Command {
    /// The first table that the command names.
    pub fn table(&self) -> Option<&str> {
        match self {
            Command::CreateTable { name, .. }
            | Command::DescribeTable { name }
            | Command::AlterTable { name, .. }
            | Command::DeleteTable { name, .. }
            | Command::Read { table: name, .. } => Some(name),
            Command::Write { writes, .. } => writes.first().map(|write| write.table.as_str()),
            Command::ListTables => None,
        }
    }

    /// Whether the command needs `millrace.version` 22.
    pub fn has_paths_or_sort_keys(&self) -> bool {
        match self {
            Command::CreateTable { definition, .. } => definition.sort_key.is_some(),
            Command::Write { writes, .. } => {
                writes.iter().any(|write| write.condition.has_paths() || matches!(write.action, Action::Edit(_)))
            }
            Command::Read { selection, .. } => matches!(selection, Selection::Range { .. }),
            Command::DescribeTable { .. }
            | Command::AlterTable { .. }
            | Command::DeleteTable { .. }
            | Command::ListTables => false,
        }
    }

    /// Whether the command can be repeated after an unknown outcome.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Command::DescribeTable { .. } | Command::ListTables | Command::Read { .. } => true,
            Command::Write { token, .. } => token.is_some(),
            Command::CreateTable { .. } | Command::AlterTable { .. } | Command::DeleteTable { .. } => false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// Sees every write that was acknowledged before it.
    Strong,
    /// May come from a former leader.
    Eventual,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    Key(Item),
    Scan(Segment),
    /// The keys whose `attribute` has `value`. Without an index, the attribute must be the key.
    Query {
        index: Option<String>,
        attribute: String,
        value: String,
        is_reversed: bool,
    },
    /// A condition on each of the two keys, by their names. That on the partition key must be an equality.
    Range {
        conditions: BTreeMap<String, Condition>,
        is_reversed: bool,
    },
}

/// One of `total` parts of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    pub index: u32,
    pub total: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub table: String,
    /// The whole item for [`Action::Put`], and otherwise its key.
    pub item: Item,
    pub condition: Condition,
    pub action: Action,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Put,
    /// By attribute. Creates an item that does not exist.
    Update(BTreeMap<String, Update>),
    /// As `Update`, but creates no item.
    Amend(BTreeMap<String, Update>),
    Delete,
    Check,
    /// As `Update`. The paths are sorted, and none starts with another.
    Edit(Vec<(Path, Edit)>),
}

impl Action {
    /// In the form that every level knows, if there is one.
    pub fn edit(edits: Vec<(Path, Edit)>) -> Action {
        let updates = edits.iter().map(|(path, edit)| match edit {
            Edit::Update(update) if path.steps.is_empty() => Some((path.attribute.clone(), update.clone())),
            _ => None,
        });
        updates.collect::<Option<_>>().map_or(Action::Edit(edits), Action::Update)
    }

    /// `None` unless it is an update.
    pub fn edits(&self) -> Option<Vec<(Path, Edit)>> {
        match self {
            Action::Edit(edits) => Some(edits.clone()),
            Action::Update(updates) | Action::Amend(updates) => {
                Some(updates.iter().map(|(name, it)| (Path::top(name.clone()), Edit::Update(it.clone()))).collect())
            }
            Action::Put | Action::Delete | Action::Check => None,
        }
    }
}

/// Identifies a transaction that a client may repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub text: String,
    /// A checksum of the writes.
    pub digest: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Table(Description),
    /// Sorted.
    Tables(Vec<String>),
    /// For each write. Empty for a repeated transaction.
    Written(Vec<Changed>),
    Page(Page),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub definition: Definition,
    pub items: usize,
    pub indexed_items: usize,
    /// Of memory.
    pub bytes: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    pub old: Option<EncodedItem>,
    pub new: Option<EncodedItem>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    pub items: Vec<EncodedItem>,
    /// The key of the last item, if the page is full.
    pub last_key: Option<Item>,
}

/// Why a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Refusal {
    #[error("Requested resource not found: Table: {0} not found")]
    NoSuchTable(String),
    #[error("Table already exists: {0}")]
    TableExists(String),
    #[error("The table was changed concurrently")]
    StaleDefinition,
    /// The index of each write that failed, with the item as it is.
    #[error("The conditional request failed")]
    ConditionFailed(Vec<(usize, Option<EncodedItem>)>),
    #[error("The provided key element does not match the schema: the key is the string {0}")]
    KeyMismatch(String),
    #[error("The key attribute {0} must be a string of 1 to {MAX_KEY_BYTES} bytes")]
    InvalidKey(String),
    #[error("Cannot update attribute {0}. This attribute is part of the key")]
    KeyUpdated(String),
    #[error("The table does not have the specified index: {0}")]
    NoSuchIndex(String),
    #[error("Query condition missed key schema element: {0}")]
    WrongQueryKey(String),
    #[error("An operand in the update has an incorrect data type: ADD takes the number or string set that {0} holds")]
    TypeMismatch(String),
    #[error(transparent)]
    Number(NumberError),
    #[error("Transaction request cannot include multiple operations on one item")]
    RepeatedItem,
    #[error("The ClientRequestToken was used for another transaction in the last 10 minutes")]
    TokenMismatch,
    #[error("The table's creator has used their share of {MAX_TOKENS} transactions in 10 minutes; retry later")]
    TooManyTokens,
    #[error("Item size has exceeded the maximum allowed size of {MAX_ITEM_BYTES} bytes")]
    ItemTooLarge,
    #[error("The written items exceed {0} bytes, the max.message.bytes of __lease_tables; write fewer at once")]
    BatchTooLarge(usize),
    #[error("This user has their share of the cluster's {MAX_TABLES} lease tables; delete some")]
    TooManyTables,
    #[error("The items of table {0} would exceed {MAX_TABLE_BYTES} bytes; delete some")]
    TableFull(String),
    #[error("The table's creator has their share of {MAX_TOTAL_BYTES} bytes for all lease tables; delete some items")]
    StorageFull,
    #[error("The document path provided in the update expression is invalid for update")]
    InvalidPath,
    #[error("The provided expression refers to an attribute that does not exist in the item")]
    MissingOperand,
    #[error("An operand in the update expression has an incorrect data type")]
    OperandType,
    #[error("Nesting Levels have exceeded supported limits: {MAX_DEPTH}")]
    TooDeep,
    #[error("The values would take more than {0} bytes of memory; use fewer maps and list elements")]
    TooManyValues(usize),
}
