//! jq 1.6's values: every number is a double, and null can be indexed and sliced.

use std::cmp::Ordering;
use std::ops::Range;
use std::rc::Rc;

use indexmap::IndexMap;
use jaq_core::box_iter::BoxIter;
use jaq_core::data::JustLut;
use jaq_core::path::Opt;
use jaq_core::{Error, ValT, ValX, val};

pub type Data = JustLut<Value>;
pub type Members = IndexMap<Rc<String>, Value>;
pub type Outcome<T = Value> = Result<T, Error<Value>>;

#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    Number(f64),
    String(Rc<String>),
    Array(Rc<Vec<Value>>),
    Object(Rc<Members>),
}

impl Value {
    pub fn object<'a>(members: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
        Value::Object(Rc::new(members.into_iter().map(|(name, value)| (Rc::new(name.to_owned()), value)).collect()))
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        }
    }

    /// Orders the kinds. To jq, `false` and `true` are two of them.
    pub fn rank(&self) -> u8 {
        match self {
            Value::Null => 0,
            Value::Bool(value) => 1 + u8::from(*value),
            Value::Number(_) => 3,
            Value::String(_) => 4,
            Value::Array(_) => 5,
            Value::Object(_) => 6,
        }
    }

    /// An error such as `string ("a") has no keys`.
    pub fn error(&self, problem: &str) -> Error<Value> {
        Error::str(format!("{} {problem}", self.summary()))
    }

    pub fn as_str(&self) -> Outcome<&str> {
        if let Value::String(text) = self { Ok(text) } else { Err(self.error("is not a string")) }
    }

    pub fn as_number(&self) -> Outcome<f64> {
        if let Value::Number(number) = self { Ok(*number) } else { Err(self.error("is not a number")) }
    }

    pub fn as_array(&self) -> Outcome<&[Value]> {
        if let Value::Array(elements) = self { Ok(elements) } else { Err(self.error("is not an array")) }
    }

    /// A total order, in which NaN is the lowest number.
    pub fn compare(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(a), Value::Number(b)) => a.partial_cmp(b).unwrap_or_else(|| b.is_nan().cmp(&a.is_nan())),
            (Value::String(a), Value::String(b)) => a.cmp(b),
            (Value::Array(a), Value::Array(b)) => first_difference(a.iter().zip(b.iter())).then(a.len().cmp(&b.len())),
            (Value::Object(a), Value::Object(b)) => {
                let names = sorted_names(a);
                let by_values = || first_difference(names.iter().map(|name| (&a[*name], &b[*name])));
                names.cmp(&sorted_names(b)).then_with(by_values)
            }
            _ => self.rank().cmp(&other.rank()),
        }
    }

    fn cannot_index(&self, index: &Value) -> Error<Value> {
        let index = if let Value::String(_) = index { index.to_string() } else { index.kind().to_owned() };
        Error::str(format!("Cannot index {} with {index}", self.kind()))
    }
}

fn first_difference<'a>(pairs: impl Iterator<Item = (&'a Value, &'a Value)>) -> Ordering {
    pairs.map(|(a, b)| a.compare(b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn sorted_names(members: &Members) -> Vec<&Rc<String>> {
    let mut names: Vec<_> = members.keys().collect();
    names.sort();
    names
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        // NaN is also below itself.
        let order = self.compare(other);
        Some(if order.is_eq() && self != other { Ordering::Less } else { order })
    }
}

/// The positions that a slice selects among `len` elements. Negative bounds count from the end.
fn positions(bounds: &val::Range<&Value>, len: usize) -> Outcome<Range<usize>> {
    let len = len as f64;
    let position = |bound: Option<&Value>, default: f64| match bound {
        None | Some(Value::Null) => Ok(default),
        Some(Value::Number(number)) => Ok(if *number < 0.0 { number + len } else { *number }.clamp(0.0, len)),
        Some(_) => Err(Error::str("Start and end indices of a slice must be numbers")),
    };

    let start = position(bounds.start, 0.0)?;
    let end = position(bounds.end, len)?.max(start);
    Ok(start as usize..end.ceil() as usize)
}

/// Queries have no assignments.
fn no_update<'a>() -> ValX<'a, Value> {
    Err(Error::str("assignments are not supported").into())
}

impl ValT for Value {
    fn from_num(digits: &str) -> Outcome {
        digits.parse().map(Value::Number).map_err(Error::str)
    }

    fn from_map<I: IntoIterator<Item = (Value, Value)>>(members: I) -> Outcome {
        let member = |(name, value): (Value, Value)| match name {
            Value::String(name) => Ok((name, value)),
            other => Err(Error::str(format!("Cannot use {} as object key", other.summary()))),
        };
        Ok(Value::Object(Rc::new(members.into_iter().map(member).collect::<Outcome<_>>()?)))
    }

    fn key_values(self) -> BoxIter<'static, Outcome<(Value, Value)>> {
        match self {
            Value::Array(elements) => {
                Box::new((0..elements.len()).map(move |index| Ok((index.into(), elements[index].clone()))))
            }
            Value::Object(members) => {
                let members = Rc::unwrap_or_clone(members).into_iter();
                Box::new(members.map(|(name, value)| Ok((Value::String(name), value))))
            }
            other => Box::new([Err(Error::str(format!("Cannot iterate over {}", other.summary())))].into_iter()),
        }
    }

    fn values(self) -> Box<dyn Iterator<Item = Outcome>> {
        Box::new(self.key_values().map(|member| Ok(member?.1)))
    }

    fn index(self, index: &Value) -> Outcome {
        match (&self, index) {
            (Value::Null, Value::String(_) | Value::Number(_) | Value::Object(_)) => Ok(Value::Null),
            (Value::Object(members), Value::String(name)) => Ok(members.get(name).cloned().unwrap_or(Value::Null)),
            (Value::Array(elements), Value::Number(number)) => {
                let position = if *number < 0.0 { number + elements.len() as f64 } else { *number };
                let element = elements.get(position as usize).filter(|_| position >= 0.0 && number.fract() == 0.0);
                Ok(element.cloned().unwrap_or(Value::Null))
            }
            (Value::Array(elements), Value::Array(part)) => {
                let starts = (0..elements.len()).filter(|at| !part.is_empty() && elements[*at..].starts_with(part));
                Ok(starts.map(Value::from).collect())
            }
            (Value::Array(_) | Value::String(_), Value::Object(bounds)) => {
                let bound = |name: &str| bounds.get(&name.to_owned()).ok_or_else(|| self.cannot_index(index));
                self.clone().range(Some(bound("start")?)..Some(bound("end")?))
            }
            _ => Err(self.cannot_index(index)),
        }
    }

    fn range(self, bounds: val::Range<&Value>) -> Outcome {
        match &self {
            Value::Null => Ok(Value::Null),
            Value::Array(elements) => Ok(elements[positions(&bounds, elements.len())?].iter().cloned().collect()),
            Value::String(text) => {
                let selected = positions(&bounds, text.chars().count())?;
                Ok(text.chars().take(selected.end).skip(selected.start).collect::<String>().into())
            }
            _ => Err(self.cannot_index(&Value::object([]))),
        }
    }

    fn map_values<'a, I: Iterator<Item = ValX<'a, Value>>>(self, _: Opt, _: impl Fn(Value) -> I) -> ValX<'a, Value> {
        no_update()
    }

    fn map_index<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        _: &Value,
        _: Opt,
        _: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        no_update()
    }

    fn map_range<'a, I: Iterator<Item = ValX<'a, Value>>>(
        self,
        _: val::Range<&Value>,
        _: Opt,
        _: impl Fn(Value) -> I,
    ) -> ValX<'a, Value> {
        no_update()
    }

    fn as_bool(&self) -> bool {
        !matches!(self, Value::Null | Value::Bool(false))
    }

    fn into_string(self) -> Value {
        if let Value::String(_) = self { self } else { self.to_string().into() }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Value {
        Value::Bool(value)
    }
}

impl From<isize> for Value {
    fn from(number: isize) -> Value {
        Value::Number(number as f64)
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Value {
        Value::Number(number as f64)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::String(Rc::new(text))
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        text.to_owned().into()
    }
}

impl From<val::Range<Value>> for Value {
    fn from(bounds: val::Range<Value>) -> Value {
        Value::object([("start", bounds.start.unwrap_or(Value::Null)), ("end", bounds.end.unwrap_or(Value::Null))])
    }
}

impl FromIterator<Value> for Value {
    fn from_iter<I: IntoIterator<Item = Value>>(elements: I) -> Value {
        Value::Array(Rc::new(elements.into_iter().collect()))
    }
}
