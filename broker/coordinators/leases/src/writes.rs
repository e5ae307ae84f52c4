//! Works out what a write would change, without changing it.

use crate::command::{Action, Refusal, Write};
use crate::edits;
use crate::item::{EncodedItem, Item, item_bytes, tree_bytes};
use crate::limits::{MAX_ENCODED_ITEM_BYTES, MAX_ITEM_BYTES, MAX_TREE_BYTES};
use crate::table::{Table, is_valid_key};

/// An item, encoded and decoded.
#[derive(Clone)]
pub struct Version {
    pub encoded: EncodedItem,
    pub decoded: Item,
}

pub struct Prepared<'a> {
    pub write: &'a Write,
    pub key: String,
    pub old: Option<Version>,
    /// The same as `old` if the condition fails.
    pub new: Option<Version>,
    pub is_condition_met: bool,
}

impl Prepared<'_> {
    pub fn tree_bytes(&self) -> usize {
        self.old.iter().chain(&self.new).map(|version| tree_bytes(&version.decoded)).sum()
    }

    pub fn old_item(&self) -> Option<&EncodedItem> {
        self.old.as_ref().map(|version| &version.encoded)
    }

    pub fn new_item(&self) -> Option<&EncodedItem> {
        self.new.as_ref().map(|version| &version.encoded)
    }
}

pub fn prepare<'a>(table: &Table, write: &'a Write) -> Result<Prepared<'a>, Refusal> {
    let key = if write.action == Action::Put { table.key_in(&write.item) } else { table.only_key_in(&write.item) }?;
    // A stored item decodes, because `checked` has encoded it and its batch has a checksum.
    let stored = table.items.get(&key);
    let old = stored.map(|encoded| Version { encoded: encoded.clone(), decoded: encoded.decode().unwrap_or_default() });
    let old_item = old.as_ref().map(|version| &version.decoded);

    let is_condition_met = write.condition.holds(old_item.unwrap_or(&Item::new()));
    let new = match &write.action {
        _ if !is_condition_met => old.clone(),
        Action::Check => old.clone(),
        Action::Delete => None,
        Action::Put => Some(checked(table, write.item.clone())?),
        Action::Update(_) | Action::Amend(_) | Action::Edit(_) => updated(table, write, old_item)?,
    };
    Ok(Prepared { write, key, old, new, is_condition_met })
}

fn updated(table: &Table, write: &Write, old: Option<&Item>) -> Result<Option<Version>, Refusal> {
    let edits = write.action.edits().unwrap_or_default();
    if let Some((path, _)) = edits.iter().find(|(path, _)| write.item.contains_key(&path.attribute)) {
        return Err(Refusal::KeyUpdated(path.attribute.clone()));
    }
    if old.is_none() && matches!(write.action, Action::Amend(_)) {
        return Ok(None);
    }

    // The size of its request bounds a new item. An earlier release may have stored a larger one.
    let old = old.unwrap_or(&write.item);
    let new = checked(table, edits::apply(old, &edits)?)?;
    if tree_bytes(&new.decoded) > MAX_TREE_BYTES.max(tree_bytes(old)) {
        return Err(Refusal::TooManyValues(MAX_TREE_BYTES));
    }
    Ok(Some(new))
}

fn checked(table: &Table, item: Item) -> Result<Version, Refusal> {
    let encoded = EncodedItem::new(&item);
    if item_bytes(&item) > MAX_ITEM_BYTES || encoded.0.len() > MAX_ENCODED_ITEM_BYTES {
        return Err(Refusal::ItemTooLarge);
    }
    if let Some(index) = &table.definition.index
        && let Some(value) = item.get(&index.attribute)
        && !value.as_text().is_some_and(is_valid_key)
    {
        return Err(Refusal::InvalidKey(index.attribute.clone()));
    }

    Ok(Version { encoded, decoded: item })
}
