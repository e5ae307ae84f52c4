//! Conditions and updates of an item.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::item::{Item, Value};
use crate::path::Path;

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
    /// These two need `millrace.version` 22.
    ExistsAt(Path),
    Test(Operand, Test, Operand),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operand {
    Value(Value),
    Path(Path),
    Size(Path),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Test {
    Compare(Comparator),
    BeginsWith,
    Contains,
    HasType,
}

impl Condition {
    pub const ALWAYS: Condition = Condition::All(Vec::new());

    pub fn absent(name: String) -> Condition {
        Condition::Not(Box::new(Condition::Exists(name)))
    }

    /// In the form that every level knows, if there is one.
    pub fn exists(path: Path) -> Condition {
        if path.steps.is_empty() { Condition::Exists(path.attribute) } else { Condition::ExistsAt(path) }
    }

    /// In the form that every level knows, if there is one.
    pub fn test(left: Operand, test: Test, right: Operand) -> Condition {
        match (left, test, right) {
            (Operand::Path(path), Test::Compare(comparator), Operand::Value(value)) if path.steps.is_empty() => {
                Condition::Compare(path.attribute, comparator, value)
            }
            (left, test, right) => Condition::Test(left, test, right),
        }
    }

    pub(crate) fn has_paths(&self) -> bool {
        match self {
            Condition::Exists(_) | Condition::Compare(..) => false,
            Condition::ExistsAt(_) | Condition::Test(..) => true,
            Condition::Not(inner) => inner.has_paths(),
            Condition::All(all) | Condition::Any(all) => all.iter().any(Condition::has_paths),
        }
    }

    /// An item that does not exist has no attributes.
    pub fn holds(&self, item: &Item) -> bool {
        match self {
            Condition::Exists(name) => item.contains_key(name),
            Condition::Compare(name, comparator, value) => compare(item.get(name), *comparator, value),
            Condition::Not(inner) => !inner.holds(item),
            Condition::All(all) => all.iter().all(|condition| condition.holds(item)),
            Condition::Any(any) => any.iter().any(|condition| condition.holds(item)),
            Condition::ExistsAt(path) => path.find(item).is_some(),
            Condition::Test(left, test, right) => match left.find(item).zip(right.find(item)) {
                Some((left, right)) => test.holds(&left, &right),
                None => *test == Test::Compare(Comparator::NotEqual),
            },
        }
    }
}

impl Operand {
    fn find<'a>(&'a self, item: &'a Item) -> Option<Cow<'a, Value>> {
        match self {
            Operand::Value(value) => Some(Cow::Borrowed(value)),
            Operand::Path(path) => path.find(item).map(Cow::Borrowed),
            Operand::Size(path) => Some(Cow::Owned(Value::Number(path.find(item)?.size()?.to_string().parse().ok()?))),
        }
    }
}

impl Test {
    fn holds(self, left: &Value, right: &Value) -> bool {
        match (self, left, right) {
            (Test::Compare(comparator), ..) => compare(Some(left), comparator, right),
            (Test::BeginsWith, Value::Text(text), Value::Text(start)) => text.starts_with(start),
            (Test::BeginsWith, Value::Binary(bytes), Value::Binary(start)) => bytes.starts_with(start),
            (Test::Contains, Value::Text(text), Value::Text(part)) => text.contains(part),
            (Test::Contains, Value::Binary(bytes), Value::Binary(part)) => memchr::memmem::find(bytes, part).is_some(),
            (Test::Contains, Value::TextSet(set), Value::Text(member)) => set.contains(member),
            (Test::Contains, Value::List(list), member) => list.contains(member),
            (Test::HasType, value, Value::Text(name)) => value.type_name() == name,
            (Test::BeginsWith | Test::Contains | Test::HasType, ..) => false,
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

/// A change at a path. It needs `millrace.version` 22.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    Update(Update),
    Assign(Term),
    /// Removes members from a set.
    Delete(Value),
}

/// What `SET` computes from the item before the update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    Value(Value),
    Path(Path),
    IfNotExists(Path, Box<Term>),
    ListAppend(Box<[Term; 2]>),
    Sum(Box<[Term; 2]>),
    Difference(Box<[Term; 2]>),
}
