//! Conditions and updates on the top-level attributes of an item.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::item::{Item, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    Exists(String),
    Compare(String, Comparator, Value),
    Not(Box<Condition>),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}

impl Condition {
    pub const ALWAYS: Condition = Condition::All(Vec::new());

    pub fn absent(name: String) -> Condition {
        Condition::Not(Box::new(Condition::Exists(name)))
    }

    /// An item that does not exist has no attributes.
    pub fn holds(&self, item: &Item) -> bool {
        match self {
            Condition::Exists(name) => item.contains_key(name),
            Condition::Compare(name, comparator, value) => compare(item.get(name), *comparator, value),
            Condition::Not(inner) => !inner.holds(item),
            Condition::All(all) => all.iter().all(|condition| condition.holds(item)),
            Condition::Any(any) => any.iter().any(|condition| condition.holds(item)),
        }
    }
}

/// An absent attribute, or one of another type, is unequal and has no order.
fn compare(found: Option<&Value>, comparator: Comparator, value: &Value) -> bool {
    let order = match (found, value) {
        (Some(Value::Text(a)), Value::Text(b)) => Some(a.cmp(b)),
        (Some(Value::Number(a)), Value::Number(b)) => Some(a.cmp(b)),
        (Some(Value::Binary(a)), Value::Binary(b)) => Some(a.cmp(b)),
        _ => None,
    };

    match comparator {
        Comparator::Equal => found == Some(value),
        Comparator::NotEqual => found != Some(value),
        Comparator::Less => order.is_some_and(Ordering::is_lt),
        Comparator::LessOrEqual => order.is_some_and(Ordering::is_le),
        Comparator::Greater => order.is_some_and(Ordering::is_gt),
        Comparator::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
    }
}

/// A change of one attribute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    Set(Value),
    Remove,
    /// Adds to a number or to a set. An absent attribute counts as zero or as empty.
    Add(Value),
}
