//! Applies an update to an item.

use crate::command::Refusal;
use crate::expression::{Edit, Term, Update};
use crate::item::{Item, Value};
use crate::limits::{MAX_DEPTH, MAX_ITEM_BYTES};
use crate::path::Path;

/// The paths are sorted, and none starts with another. All of them refer to `old`.
pub fn apply(old: &Item, edits: &[(Path, Edit)]) -> Result<Item, Refusal> {
    let mut item = old.clone();
    let mut evaluation = Evaluation { old, copied_bytes: 0 };
    let mut removed = Vec::new();

    for (path, edit) in edits {
        match evaluation.edit(path, edit)? {
            Some(value) if path.steps.len() + value.depth() > MAX_DEPTH => return Err(Refusal::TooDeep),
            None if path.find(old).is_some() => removed.push(path),
            // An index beyond the old end must not remove what this update has appended.
            None if path.find(&item).is_some() => {}
            value => path.replace(&mut item, value).ok_or(Refusal::InvalidPath)?,
        }
    }

    // The highest index goes first, so that the others still hold.
    for path in removed.into_iter().rev() {
        path.replace(&mut item, None).ok_or(Refusal::InvalidPath)?;
    }
    Ok(item)
}

struct Evaluation<'a> {
    old: &'a Item,
    /// A short expression can copy a large attribute many times.
    copied_bytes: usize,
}

impl Evaluation<'_> {
    /// `None` removes the value.
    fn edit(&mut self, path: &Path, edit: &Edit) -> Result<Option<Value>, Refusal> {
        match (edit, path.find(self.old)) {
            (Edit::Assign(term), _) => self.term(term).map(Some),
            (Edit::Update(Update::Set(value)), _) => Ok(Some(value.clone())),
            (Edit::Update(Update::Add(value)), old) => add(&path.attribute, old, value).map(Some),
            (Edit::Update(Update::Remove), _) | (Edit::Delete(Value::TextSet(_)), None) => Ok(None),
            (Edit::Delete(Value::TextSet(deleted)), Some(Value::TextSet(old))) => {
                Ok(Some(old - deleted).filter(|left| !left.is_empty()).map(Value::TextSet))
            }
            (Edit::Delete(_), _) => Err(Refusal::OperandType),
        }
    }

    fn term(&mut self, term: &Term) -> Result<Value, Refusal> {
        let operands = match term {
            Term::Value(value) => return Ok(value.clone()),
            Term::IfNotExists(path, otherwise) if path.find(self.old).is_none() => return self.term(otherwise),
            Term::Path(path) | Term::IfNotExists(path, _) => return self.copy(path),
            Term::ListAppend(operands) | Term::Sum(operands) | Term::Difference(operands) => operands,
        };

        let number = match (term, self.term(&operands[0])?, self.term(&operands[1])?) {
            (Term::ListAppend(_), Value::List(a), Value::List(b)) => {
                return Ok(Value::List(a.into_iter().chain(b).collect()));
            }
            (Term::Sum(_), Value::Number(a), Value::Number(b)) => a.checked_add(b),
            (Term::Difference(_), Value::Number(a), Value::Number(b)) => a.checked_add(b.negated()),
            _ => return Err(Refusal::OperandType),
        };
        number.map(Value::Number).map_err(Refusal::Number)
    }

    fn copy(&mut self, path: &Path) -> Result<Value, Refusal> {
        let value = path.find(self.old).ok_or(Refusal::MissingOperand)?;
        self.copied_bytes += value.bytes();
        if self.copied_bytes > MAX_ITEM_BYTES { Err(Refusal::ItemTooLarge) } else { Ok(value.clone()) }
    }
}

fn add(attribute: &str, old: Option<&Value>, added: &Value) -> Result<Value, Refusal> {
    match (old, added) {
        (None, Value::Number(_) | Value::TextSet(_)) => Ok(added.clone()),
        (Some(Value::Number(old)), Value::Number(added)) => {
            old.checked_add(*added).map(Value::Number).map_err(Refusal::Number)
        }
        (Some(Value::TextSet(old)), Value::TextSet(added)) => Ok(Value::TextSet(old | added)),
        _ => Err(Refusal::TypeMismatch(attribute.to_owned())),
    }
}
