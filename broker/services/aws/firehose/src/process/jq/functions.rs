//! The functions that `prelude.jq` does not define. A name that starts with `_` serves one that it does.

use jaq_core::box_iter::box_once;
use jaq_core::native::{Fun, bome, run, unary, v};
use jaq_core::{Bind, Cv, Error, RunPtr, ValT, ValXs};

use super::patterns::Pattern;
use super::value::{Data, Outcome, Value};
use super::{arithmetic, formats, time};

/// The functions of jaq that are used, and their names here.
const FROM_JAQ: [(&str, &str); 4] =
    [("error_empty", "_raise"), ("first", "first"), ("limit", "_limit"), ("range", "_range")];

/// With the number of arguments, which are values.
const FUNCTIONS: &[(&str, usize, RunPtr<Data>)] = &[
    ("null", 0, |_| bome(Ok(Value::Null))),
    ("true", 0, |_| bome(Ok(Value::Bool(true)))),
    ("false", 0, |_| bome(Ok(Value::Bool(false)))),
    ("nan", 0, |_| bome(Ok(Value::Number(f64::NAN)))),
    ("infinite", 0, |_| bome(Ok(Value::Number(f64::INFINITY)))),
    ("type", 0, |cv| bome(Ok(cv.1.kind().into()))),
    ("length", 0, |cv| bome(length(&cv.1))),
    ("utf8bytelength", 0, |cv| bome(cv.1.as_str().map(|text| text.len().into()))),
    ("keys_unsorted", 0, |cv| bome(cv.1.key_values().map(|member| Ok(member?.0)).collect())),
    ("has", 1, |cv| unary(cv, has)),
    ("contains", 1, |cv| unary(cv, contains)),
    ("add", 0, |cv| bome(cv.1.values().try_fold(Value::Null, |sum, value| sum + value?))),
    ("_reverse", 0, |cv| bome(cv.1.as_array().map(|elements| elements.iter().rev().cloned().collect()))),
    ("_group", 1, |cv| unary(cv, group)),
    ("tojson", 0, |cv| bome(Ok(cv.1.to_string().into()))),
    ("fromjson", 0, |cv| bome(cv.1.as_str().and_then(Value::parse))),
    ("tonumber", 0, |cv| bome(to_number(cv.1))),
    ("ascii_downcase", 0, |cv| bome(cv.1.as_str().map(|text| text.to_ascii_lowercase().into()))),
    ("ascii_upcase", 0, |cv| bome(cv.1.as_str().map(|text| text.to_ascii_uppercase().into()))),
    ("explode", 0, |cv| bome(cv.1.as_str().map(|text| text.chars().map(|c| Value::from(c as usize)).collect()))),
    ("implode", 0, |cv| bome(implode(&cv.1))),
    ("startswith", 1, |cv| with_strings(cv, |text, start| text.starts_with(start).into())),
    ("endswith", 1, |cv| with_strings(cv, |text, end| text.ends_with(end).into())),
    ("split", 1, |cv| with_strings(cv, arithmetic::split)),
    ("_byte_offsets", 1, |cv| with_strings(cv, byte_offsets)),
    ("_test", 2, |cv| with_pattern(cv, Pattern::test)),
    ("_matches", 2, |cv| with_pattern(cv, Pattern::matches)),
    ("floor", 0, |cv| math(&cv.1, f64::floor)),
    ("ceil", 0, |cv| math(&cv.1, f64::ceil)),
    ("round", 0, |cv| math(&cv.1, f64::round)),
    ("trunc", 0, |cv| math(&cv.1, f64::trunc)),
    ("fabs", 0, |cv| math(&cv.1, f64::abs)),
    ("sqrt", 0, |cv| math(&cv.1, f64::sqrt)),
    ("exp", 0, |cv| math(&cv.1, f64::exp)),
    ("log", 0, |cv| math(&cv.1, f64::ln)),
    ("log2", 0, |cv| math(&cv.1, f64::log2)),
    ("log10", 0, |cv| math(&cv.1, f64::log10)),
    ("_power", 1, |cv| unary(cv, |base, power| Ok(Value::Number(base.as_number()?.powf(power.as_number()?))))),
    ("now", 0, |_| bome(Ok(time::now()))),
    ("gmtime", 0, |cv| bome(time::gmtime(&cv.1))),
    ("mktime", 0, |cv| bome(time::mktime(&cv.1))),
    ("fromdate", 0, |cv| bome(time::fromdate(&cv.1))),
    ("strftime", 1, |cv| unary(cv, time::strftime)),
    ("strptime", 1, |cv| unary(cv, time::strptime)),
    ("@csv", 0, |cv| bome(formats::csv(&cv.1))),
    ("@tsv", 0, |cv| bome(formats::tsv(&cv.1))),
    ("@sh", 0, |cv| bome(formats::shell(&cv.1))),
    ("@html", 0, |cv| bome(Ok(formats::html(&cv.1)))),
    ("@uri", 0, |cv| bome(Ok(formats::uri(&cv.1)))),
    ("@base64", 0, |cv| bome(Ok(formats::encode_base64(&cv.1)))),
    ("@base64d", 0, |cv| bome(formats::decode_base64(&cv.1))),
];

pub fn all() -> impl Iterator<Item = Fun<Data>> {
    let from_jaq = jaq_core::funs::<Data>().filter_map(|(name, parameters, function)| {
        let (_, name) = FROM_JAQ.into_iter().find(|(original, _)| *original == name)?;
        Some((name, parameters, function))
    });

    let own = FUNCTIONS.iter().map(|(name, count, function)| run::<Data>((name, v(*count), *function)));
    let replace = run::<Data>(("_replace", [Bind::Var(()), Bind::Var(()), Bind::Fun(())].into(), replace));
    from_jaq.chain(own).chain([replace])
}

fn math<'a>(value: &Value, function: fn(f64) -> f64) -> ValXs<'a, Value> {
    bome(value.as_number().map(function).map(Value::Number))
}

fn with_strings(cv: Cv<'_, Data>, function: fn(&str, &str) -> Value) -> ValXs<'_, Value> {
    unary(cv, move |text, argument| Ok(function(text.as_str()?, argument.as_str()?)))
}

fn pop_pattern(cv: &mut Cv<'_, Data>) -> Outcome<Pattern> {
    let flags = cv.0.pop_var();
    Pattern::new(&cv.0.pop_var(), &flags)
}

fn with_pattern(mut cv: Cv<'_, Data>, function: fn(&Pattern, &Value) -> Outcome) -> ValXs<'_, Value> {
    bome(pop_pattern(&mut cv).and_then(|pattern| function(&pattern, &cv.1)))
}

fn replace(mut cv: Cv<'_, Data>) -> ValXs<'_, Value> {
    let (replacement, context) = cv.0.pop_fun();
    let mut replaced = || {
        let pattern = pop_pattern(&mut cv)?;
        pattern.replace(cv.1.as_str()?, |groups| replacement.run((context.clone(), groups)).next())
    };

    match replaced().transpose() {
        Some(result) => box_once(result),
        None => Box::new(std::iter::empty()),
    }
}

fn length(value: &Value) -> Outcome {
    match value {
        Value::Null => Ok(Value::Number(0.0)),
        Value::Bool(_) => Err(value.error("has no length")),
        Value::Number(number) => Ok(Value::Number(number.abs())),
        Value::String(text) => Ok(text.chars().count().into()),
        Value::Array(elements) => Ok(elements.len().into()),
        Value::Object(members) => Ok(members.len().into()),
    }
}

fn has(value: Value, key: Value) -> Outcome {
    match (&value, &key) {
        (Value::Null, _) => Ok(false.into()),
        (Value::Object(members), Value::String(name)) => Ok(members.contains_key(name).into()),
        (Value::Array(elements), Value::Number(index)) => {
            Ok((*index > -1.0 && index.trunc() < elements.len() as f64).into())
        }
        _ => Err(Error::str(format!("Cannot check whether {} has a {} key", value.kind(), key.kind()))),
    }
}

fn contains(value: Value, part: Value) -> Outcome {
    if value.rank() != part.rank() {
        return Err(value.error(&format!("and {} cannot have their containment checked", part.summary())));
    }
    Ok(includes(&value, &part).into())
}

fn includes(value: &Value, part: &Value) -> bool {
    match (value, part) {
        (Value::String(text), Value::String(part)) => text.contains(part.as_str()),
        (Value::Array(elements), Value::Array(parts)) => {
            parts.iter().all(|part| elements.iter().any(|element| includes(element, part)))
        }
        (Value::Object(members), Value::Object(parts)) => {
            parts.iter().all(|(name, part)| members.get(name).is_some_and(|member| includes(member, part)))
        }
        _ => value == part,
    }
}

/// Sorts the elements by `keys`, which has one for each, and makes an array of those with equal keys.
fn group(elements: Value, keys: Value) -> Outcome {
    let mut pairs: Vec<_> = keys.as_array()?.iter().zip(elements.as_array()?).collect();
    pairs.sort_by(|a, b| a.0.compare(b.0));

    let groups = pairs.chunk_by(|a, b| a.0 == b.0);
    Ok(groups.map(|group| group.iter().map(|(_, element)| (*element).clone()).collect::<Value>()).collect())
}

fn to_number(value: Value) -> Outcome {
    let parsed = if let Value::String(text) = &value { Value::parse(text).ok() } else { Some(value.clone()) };
    parsed
        .filter(|parsed| matches!(parsed, Value::Number(_)))
        .ok_or_else(|| value.error("cannot be parsed as a number"))
}

fn implode(value: &Value) -> Outcome {
    let character = |code: &Value| Ok(char::from_u32(code.as_number()? as u32).unwrap_or(char::REPLACEMENT_CHARACTER));
    value.as_array()?.iter().map(character).collect::<Outcome<String>>().map(Value::from)
}

/// jq 1.6 counts bytes here, and characters elsewhere.
fn byte_offsets(text: &str, part: &str) -> Value {
    text.match_indices(part).filter(|_| !part.is_empty()).map(|(offset, _)| Value::from(offset)).collect()
}
