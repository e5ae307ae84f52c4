//! One table's items and index, and the reads of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use millrace_coordinator::java_string_hash;

use crate::command::{Definition, Description, Page, Refusal, Segment, Selection};
use crate::expression::{Comparator, Condition};
use crate::item::{EncodedItem, Item, Value};
use crate::limits::{MAX_KEY_BYTES, MIN_ITEM_WEIGHT, PAGE_BYTES};

/// The memory of an item's places in the map and in the index.
const ENTRY_BYTES: usize = 256;
/// With a sort key, an item's key is the escaped partition key, this, and the sort key. It keeps the order of both.
const SEPARATOR: &str = "\0\0";
const ESCAPED_NUL: &str = "\0\x01";

pub type Items = BTreeMap<String, EncodedItem>;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Table {
    pub definition: Definition,
    pub items: Items,
    /// The keys by the value of the indexed attribute.
    index: BTreeMap<String, BTreeSet<String>>,
    pub bytes: usize,
}

/// The memory that an item counts as.
pub fn weight(key: &str, item: Option<&EncodedItem>) -> usize {
    item.map_or(0, |item| MIN_ITEM_WEIGHT.max(ENTRY_BYTES + 2 * key.len() + item.0.len()))
}

pub fn is_valid_key(text: &str) -> bool {
    (1..=MAX_KEY_BYTES).contains(&text.len())
}

impl Table {
    pub fn new(definition: Definition, items: Items) -> Table {
        let mut table = Table { definition, ..Table::default() };
        for (key, item) in items {
            let decoded = item.decode().unwrap_or_default();
            table.replace(&key, &Item::new(), Some((item, &decoded)));
        }
        table
    }

    pub fn describe(&self) -> Description {
        Description {
            definition: self.definition.clone(),
            items: self.items.len(),
            indexed_items: self.index.values().map(BTreeSet::len).sum(),
            bytes: self.bytes,
        }
    }

    pub fn key_in(&self, item: &Item) -> Result<String, Refusal> {
        let key = key_attribute(item, &self.definition.key)?;
        match &self.definition.sort_key {
            Some(name) => Ok(key_prefix(key) + key_attribute(item, name)?),
            None => Ok(key.to_owned()),
        }
    }

    /// As [`Table::key_in`], for an item that must have no other attribute.
    pub fn only_key_in(&self, item: &Item) -> Result<String, Refusal> {
        let count = 1 + usize::from(self.definition.sort_key.is_some());
        if item.len() > count { Err(Refusal::KeyMismatch(self.definition.key.clone())) } else { self.key_in(item) }
    }

    fn indexed<'a>(&self, item: &'a Item) -> Option<&'a str> {
        item.get(&self.definition.index.as_ref()?.attribute)?.as_text().filter(|text| is_valid_key(text))
    }

    /// `old` is the decoded item that the key has now.
    pub fn replace(&mut self, key: &str, old: &Item, new: Option<(EncodedItem, &Item)>) {
        if let Some(value) = self.indexed(old)
            && let Some(keys) = self.index.get_mut(value)
        {
            keys.remove(key);
            if keys.is_empty() {
                self.index.remove(value);
            }
        }
        self.bytes -= weight(key, self.items.remove(key).as_ref());

        let Some((encoded, decoded)) = new else { return };
        if let Some(value) = self.indexed(decoded) {
            self.index.entry(value.to_owned()).or_default().insert(key.to_owned());
        }
        self.bytes += weight(key, Some(&encoded));
        self.items.insert(key.to_owned(), encoded);
    }

    pub fn read(&self, selection: &Selection, after: Option<&Item>, limit: usize) -> Result<Page, Refusal> {
        let after = after.map(|key| self.key_in(key)).transpose()?;
        let after = after.as_deref();
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let key_name = &self.definition.key;
        let stored = |(key, item): (&String, &EncodedItem)| (self.key_item(key), item.clone());

        match selection {
            Selection::Key(key) => Ok(page(self.items.get_key_value(&self.only_key_in(key)?).map(stored), limit)),
            Selection::Scan(segment) => {
                let following = self.items.range::<str, _>((start, Bound::Unbounded));
                Ok(page(following.filter(|(key, _)| is_in(*segment, key)).map(stored), limit))
            }
            Selection::Range { conditions, is_reversed } => {
                let of_sort_key = self.definition.sort_key.as_ref().and_then(|name| conditions.get(name));
                match conditions.get(key_name).zip(of_sort_key) {
                    Some((Condition::Compare(_, Comparator::Equal, Value::Text(value)), condition)) => {
                        Ok(self.range(value, condition, after, *is_reversed, limit))
                    }
                    _ => Err(Refusal::WrongQueryKey(key_name.clone())),
                }
            }
            Selection::Query { index: None, attribute, value, is_reversed }
                if attribute == key_name && self.definition.sort_key.is_some() =>
            {
                Ok(self.range(value, &Condition::ALWAYS, after, *is_reversed, limit))
            }
            Selection::Query { index: None, attribute, value, .. } if attribute == key_name => {
                Ok(page(self.items.get_key_value(value).filter(|_| after.is_none()).map(stored), limit))
            }
            Selection::Query { index: None, .. } => Err(Refusal::WrongQueryKey(key_name.clone())),
            Selection::Query { index: Some(name), attribute, value, is_reversed } => {
                let index = self.definition.index.as_ref().filter(|index| index.name == *name);
                let index = index.ok_or_else(|| Refusal::NoSuchIndex(name.clone()))?;
                if index.attribute != *attribute {
                    return Err(Refusal::WrongQueryKey(index.attribute.clone()));
                }

                let Some(keys) = self.index.get(value) else { return Ok(Page::default()) };
                Ok(if *is_reversed {
                    let keys = keys.range::<str, _>((Bound::Unbounded, start)).rev();
                    page(keys.map(|key| self.index_entry(key, attribute, value)), limit)
                } else {
                    let keys = keys.range::<str, _>((start, Bound::Unbounded));
                    page(keys.map(|key| self.index_entry(key, attribute, value)), limit)
                })
            }
        }
    }

    /// The items of one partition key whose keys meet the condition.
    fn range(&self, value: &str, condition: &Condition, after: Option<&str>, is_reversed: bool, limit: usize) -> Page {
        let prefix = key_prefix(value);
        let end = value.replace('\0', ESCAPED_NUL) + ESCAPED_NUL;

        let items = self
            .items
            .range(prefix..end)
            .filter(|(key, _)| {
                after.is_none_or(|after| if is_reversed { key.as_str() < after } else { key.as_str() > after })
            })
            .map(|(key, item)| (self.key_item(key), item.clone()))
            .filter(|(key, _)| condition.holds(key));
        if is_reversed { page(items.rev(), limit) } else { page(items, limit) }
    }

    fn key_item(&self, key: &str) -> Item {
        let name = self.definition.key.clone();
        match self.definition.sort_key.clone().zip(key.split_once(SEPARATOR)) {
            Some((sort_name, (key, sort))) => Item::from([
                (name, Value::Text(key.replace(ESCAPED_NUL, "\0"))),
                (sort_name, Value::Text(sort.to_owned())),
            ]),
            None => Item::from([(name, Value::Text(key.to_owned()))]),
        }
    }

    fn index_entry(&self, key: &str, attribute: &str, value: &str) -> (Item, EncodedItem) {
        let mut item = self.key_item(key);
        item.insert(attribute.to_owned(), Value::Text(value.to_owned()));
        let encoded = EncodedItem::new(&item);
        (item, encoded)
    }
}

fn key_attribute<'a>(item: &'a Item, name: &str) -> Result<&'a str, Refusal> {
    let key = item.get(name).and_then(Value::as_text).ok_or_else(|| Refusal::KeyMismatch(name.to_owned()))?;
    if is_valid_key(key) { Ok(key) } else { Err(Refusal::InvalidKey(name.to_owned())) }
}

fn key_prefix(partition_key: &str) -> String {
    partition_key.replace('\0', ESCAPED_NUL) + SEPARATOR
}

fn is_in(segment: Segment, key: &str) -> bool {
    java_string_hash(key).unsigned_abs().checked_rem(segment.total) == Some(segment.index)
}

/// `items` has the key of each.
fn page(items: impl IntoIterator<Item = (Item, EncodedItem)>, limit: usize) -> Page {
    let mut page = Page::default();
    let mut bytes = 0;
    for (key, item) in items {
        bytes += item.0.len();
        page.items.push(item);
        if page.items.len() >= limit || bytes >= PAGE_BYTES {
            page.last_key = Some(key);
            break;
        }
    }
    page
}
