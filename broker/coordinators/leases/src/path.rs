//! Document paths: an attribute, or a member of its maps and lists.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::item::{Item, Value};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Path {
    pub attribute: String,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    Name(String),
    Index(usize),
}

impl Path {
    pub fn top(attribute: String) -> Path {
        Path { attribute, steps: Vec::new() }
    }

    pub fn starts_with(&self, other: &Path) -> bool {
        self.attribute == other.attribute && self.steps.starts_with(&other.steps)
    }

    pub fn find<'a>(&self, item: &'a Item) -> Option<&'a Value> {
        self.steps.iter().try_fold(item.get(&self.attribute)?, member)
    }

    /// Sets or removes the value. An index beyond a list's end appends. `None` if the parent is no such container.
    pub(crate) fn replace(&self, item: &mut Item, value: Option<Value>) -> Option<()> {
        let Some((last, before)) = self.steps.split_last() else {
            replace_member(item, &self.attribute, value);
            return Some(());
        };

        match (before.iter().try_fold(item.get_mut(&self.attribute)?, member_mut)?, last, value) {
            (Value::Map(map), Step::Name(name), value) => replace_member(map, name, value),
            (Value::List(list), Step::Index(index), value) if *index >= list.len() => list.extend(value),
            (Value::List(list), Step::Index(index), Some(value)) => list[*index] = value,
            (Value::List(list), Step::Index(index), None) => drop(list.remove(*index)),
            _ => return None,
        }
        Some(())
    }
}

fn replace_member(map: &mut Item, name: &str, value: Option<Value>) {
    match value {
        Some(value) => map.insert(name.to_owned(), value),
        None => map.remove(name),
    };
}

fn member<'a>(value: &'a Value, step: &Step) -> Option<&'a Value> {
    match (value, step) {
        (Value::Map(map), Step::Name(name)) => map.get(name),
        (Value::List(list), Step::Index(index)) => list.get(*index),
        _ => None,
    }
}

fn member_mut<'a>(value: &'a mut Value, step: &Step) -> Option<&'a mut Value> {
    match (value, step) {
        (Value::Map(map), Step::Name(name)) => map.get_mut(name),
        (Value::List(list), Step::Index(index)) => list.get_mut(*index),
        _ => None,
    }
}

/// The parts of an item that some paths name.
#[derive(Debug, Default)]
pub struct Projection(BTreeMap<Step, Projection>);

impl Projection {
    /// No path may start with another.
    pub fn new(paths: impl IntoIterator<Item = Path>) -> Projection {
        let mut root = Projection::default();
        for Path { attribute, steps } in paths {
            let mut node = &mut root;
            for step in [Step::Name(attribute)].into_iter().chain(steps) {
                node = node.0.entry(step).or_default();
            }
        }
        root
    }

    pub fn apply(&self, item: Item) -> Item {
        let kept = item.into_iter().filter_map(|(name, value)| {
            let value = self.0.get(&Step::Name(name.clone()))?.select(value)?;
            Some((name, value))
        });
        kept.collect()
    }

    fn select(&self, value: Value) -> Option<Value> {
        match value {
            _ if self.0.is_empty() => Some(value),
            Value::Map(map) => Some(self.apply(map)).filter(|map| !map.is_empty()).map(Value::Map),
            Value::List(list) => {
                let kept = (0..).zip(list).filter_map(|(index, value)| self.0.get(&Step::Index(index))?.select(value));
                Some(Vec::from_iter(kept)).filter(|list| !list.is_empty()).map(Value::List)
            }
            _ => None,
        }
    }
}
