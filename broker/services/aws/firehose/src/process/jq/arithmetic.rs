//! jq 1.6's operators.

use std::ops::{Add, Div, Mul, Neg, Rem, Sub};
use std::rc::Rc;

use jaq_core::Error;

use super::value::{Members, Outcome, Value};

fn undefined(left: &Value, right: &Value, operation: &str) -> Outcome {
    Err(Error::str(format!("{} and {} cannot be {operation}", left.summary(), right.summary())))
}

impl Add for Value {
    type Output = Outcome;

    fn add(mut self, right: Value) -> Outcome {
        match (&mut self, &right) {
            (Value::Null, _) => return Ok(right),
            (_, Value::Null) => {}
            (Value::Number(a), Value::Number(b)) => *a += b,
            (Value::String(a), Value::String(b)) => Rc::make_mut(a).push_str(b),
            (Value::Array(a), Value::Array(b)) => Rc::make_mut(a).extend_from_slice(b),
            (Value::Object(a), Value::Object(b)) => Rc::make_mut(a).extend(Members::clone(b)),
            _ => return undefined(&self, &right, "added"),
        }
        Ok(self)
    }
}

impl Sub for Value {
    type Output = Outcome;

    fn sub(self, right: Value) -> Outcome {
        match (&self, &right) {
            (Value::Number(a), Value::Number(b)) => Ok(Value::Number(a - b)),
            (Value::Array(a), Value::Array(b)) => Ok(a.iter().filter(|it| !b.contains(it)).cloned().collect()),
            _ => undefined(&self, &right, "subtracted"),
        }
    }
}

impl Mul for Value {
    type Output = Outcome;

    fn mul(self, right: Value) -> Outcome {
        match (&self, &right) {
            (Value::Number(a), Value::Number(b)) => Ok(Value::Number(a * b)),
            (Value::String(text), Value::Number(count)) | (Value::Number(count), Value::String(text)) => {
                let is_valid = *count > 0.0 && *count <= f64::from(i32::MAX);
                Ok(if is_valid { text.repeat((*count as usize).max(1)).into() } else { Value::Null })
            }
            (Value::Object(a), Value::Object(b)) => Ok(merge(a, b)),
            _ => undefined(&self, &right, "multiplied"),
        }
    }
}

fn merge(left: &Members, right: &Members) -> Value {
    let mut merged = left.clone();
    for (name, value) in right {
        let value = match (left.get(name), value) {
            (Some(Value::Object(a)), Value::Object(b)) => merge(a, b),
            _ => value.clone(),
        };
        merged.insert(name.clone(), value);
    }
    Value::Object(Rc::new(merged))
}

impl Div for Value {
    type Output = Outcome;

    fn div(self, right: Value) -> Outcome {
        match (&self, &right) {
            (Value::Number(_), Value::Number(0.0)) => undefined(&self, &right, "divided because the divisor is zero"),
            (Value::Number(a), Value::Number(b)) => Ok(Value::Number(a / b)),
            (Value::String(text), Value::String(separator)) => Ok(split(text, separator)),
            _ => undefined(&self, &right, "divided"),
        }
    }
}

pub fn split(text: &str, separator: &str) -> Value {
    if text.is_empty() || separator.is_empty() {
        text.chars().map(|c| Value::from(c.to_string())).collect()
    } else {
        text.split(separator).map(Value::from).collect()
    }
}

impl Rem for Value {
    type Output = Outcome;

    fn rem(self, right: Value) -> Outcome {
        // C's conversion on x86.
        let integer = |number: f64| if number.abs() < i64::MAX as f64 { number as i64 } else { i64::MIN };
        match (&self, &right) {
            (Value::Number(a), Value::Number(b)) => match integer(*a).checked_rem(integer(*b)) {
                Some(remainder) => Ok(Value::Number(remainder as f64)),
                None => undefined(&self, &right, "divided (remainder) because the divisor is zero"),
            },
            _ => undefined(&self, &right, "divided (remainder)"),
        }
    }
}

impl Neg for Value {
    type Output = Outcome;

    fn neg(self) -> Outcome {
        if let Value::Number(number) = self { Ok(Value::Number(-number)) } else { Err(self.error("cannot be negated")) }
    }
}
