//! Renders templates, and defines their filters. Every value is escaped as HTML, and its invisible characters are
//! made visible.

use std::borrow::Cow;
use std::sync::LazyLock;

use millrace_admin::timestamp;
use minijinja::value::{Kwargs, Serde};
use minijinja::{Environment, Error, HtmlEscape, Value, escape_formatter};
use serde::Serialize;

use crate::labels::label_cells;
use crate::{files, visible};

/// Shown for a value that is unknown.
const UNKNOWN: &str = "–";

/// Converts a page or a row to the form in which templates read its fields.
pub fn to_values(typed: &impl Serialize) -> serde_json::Value {
    // Only a map whose keys are not strings can fail.
    serde_json::to_value(typed).unwrap_or_default()
}

pub fn render(template: &str, values: &serde_json::Value) -> Result<String, Error> {
    static EMBEDDED: LazyLock<Environment<'static>> = LazyLock::new(environment);
    let edited = files::source_directory().map(|_| environment());
    let html = edited.as_ref().unwrap_or_else(|| &EMBEDDED).get_template(template)?.render(Serde(values))?;
    Ok(label_cells(&html))
}

fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_loader(|name| Ok(files::template(name)));
    environment.set_formatter(|out, state, value| {
        match value.as_str().filter(|_| !value.is_safe()).map(visible::text) {
            Some(Cow::Owned(escaped)) => escape_formatter(out, state, &Value::from(escaped)),
            Some(Cow::Borrowed(_)) | None => escape_formatter(out, state, value),
        }
    });

    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| UNKNOWN.to_owned());
    environment.add_filter("count", move |value: Option<i64>| or_unknown(value.map(count)));
    environment.add_filter("bytes", move |value: Option<f64>| or_unknown(value.map(bytes)));
    environment.add_filter("short", move |value: Option<f64>| or_unknown(value.map(short)));
    environment.add_filter("duration", move |ms: Option<i64>| or_unknown(ms.map(duration)));
    environment.add_filter("time", move |ms: Option<i64>| or_unknown(ms.filter(|ms| *ms >= 0).map(time)));
    environment
        .add_filter("name", move |raw: Option<&str>| or_unknown(raw.filter(|it| !it.is_empty()).map(visible::name)));
    environment.add_filter("names", names);
    environment.add_filter("sentence", sentence);
    environment.add_filter("verbatim", verbatim);
    environment.add_filter("encoded", encoded);
    environment.add_filter("with", with);
    environment.add_filter("asset", |name: &str| format!("{name}?{}", *files::ASSET_VERSION));
    environment
}

/// Escapes only HTML, for record data and for the values of inputs.
fn verbatim(text: Option<&str>) -> Value {
    Value::from_safe_string(HtmlEscape(text.unwrap_or_default()).to_string())
}

/// Ends a cause with a full stop, because its remedy follows on the same line.
fn sentence(text: &str) -> String {
    if text.ends_with(['.', '?', '!']) { text.to_owned() } else { format!("{text}.") }
}

/// The URL encoding of a value that a hidden field cannot carry as it is.
fn encoded(value: &Value) -> Option<String> {
    let text = value.as_str().filter(|text| visible::text(text) != *text)?;
    Some(form_urlencoded::byte_serialize(text.as_bytes()).collect())
}

/// Applies the filter `name` to each value of a query string. `None` if that changes nothing.
fn names(query: &str) -> Option<String> {
    let fields: Vec<_> = form_urlencoded::parse(query.trim_start_matches('?').as_bytes()).collect();
    let shown = fields.iter().map(|(key, value)| (key, visible::name(value)));
    let differs = fields.iter().any(|(_, value)| visible::name(value) != *value);
    differs.then(|| form_urlencoded::Serializer::new(String::new()).extend_pairs(shown).finish())
}

/// Sets query fields of a relative URL. `none` and empty values remove them.
fn with(url: &str, fields: Kwargs) -> Result<String, Error> {
    let (page, query) = url.split_once('?').unwrap_or((url, ""));
    let mut out = form_urlencoded::Serializer::new(String::new());
    let kept = form_urlencoded::parse(query.as_bytes());
    out.extend_pairs(kept.filter(|(key, value)| key != "done" && !value.is_empty() && !fields.has(key)));
    for key in fields.args() {
        let value = fields.get::<Option<Value>>(key)?.map(|value| value.to_string());
        out.extend_pairs(value.filter(|value| !value.is_empty()).map(|value| (key, value)));
    }
    Ok(format!("{page}?{}", out.finish()))
}

/// Exact, with thousands separators.
fn count(value: i64) -> String {
    let digits = value.unsigned_abs().to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    format!("{}{}", if value < 0 { "-" } else { "" }, groups.join(","))
}

fn scaled(mut value: f64, step: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while value.abs() >= step && unit + 1 < units.len() {
        value /= step;
        unit += 1;
    }
    let decimals = if value.abs() < 1.0 { 2 } else { usize::from(value.abs() < 100.0) };
    let number = format!("{value:.decimals$}");
    let number = if decimals > 0 { number.trim_end_matches('0').trim_end_matches('.') } else { &number };
    format!("{number}{}", units[unit])
}

pub fn bytes(value: f64) -> String {
    scaled(value, 1024.0, &[" B", " KiB", " MiB", " GiB", " TiB", " PiB"])
}

/// Rounded to about three digits.
pub fn short(value: f64) -> String {
    scaled(value, 1000.0, &["", " k", " M", " G"])
}

/// `2026-01-31 12:00:00.000` in UTC, or the number if it is beyond the calendar.
fn time(ms: i64) -> String {
    let second = timestamp::second(ms);
    second
        .strip_suffix('Z')
        .map_or_else(|| ms.to_string(), |time| format!("{}.{:03}", time.replace('T', " "), ms % 1000))
}

fn duration(ms: i64) -> String {
    match ms / 1000 {
        ..120 => format!("{} s", short(ms as f64 / 1000.0)),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_template_compiles() {
        for (name, _) in files::TEMPLATES.iter() {
            drop(environment().get_template(name).unwrap());
        }
    }

    #[test]
    fn numbers_stay_exact_and_text_stays_text() {
        let source = "{{ n }} {{ n | count }} {{ none | count }} {{ text }} {{ 'a?x=1&y=2' | with(x=text, y=none) }}";
        let values = json!({ "n": i64::MAX, "text": "<b>&" });
        assert_eq!(
            environment().render_named_str("page.html", source, Serde(&values)).unwrap(),
            "9223372036854775807 9,223,372,036,854,775,807 – &lt;b&gt;&amp; a?x=%3Cb%3E%26"
        );
    }
}
