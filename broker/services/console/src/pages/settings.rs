//! The settings of a topic or a broker, each with its source.

use millrace_admin::config_sources::{self, Setting, Source};
use millrace_admin::error::Error;
use millrace_metadata::{ConfigResource, ResourceKind};
use serde::Serialize;

use super::broker;
use crate::context::Cx;
use crate::reply::Reply;
use crate::table::{Table, TablePage};
use crate::templates::{bytes, short};

/// Milliseconds per unit, by the end of a setting's name.
const TIME_SUFFIXES: [(&str, i64); 5] =
    [(".ms", 1), (".seconds", 1000), (".secs", 1000), (".minutes", 60_000), (".hours", 3_600_000)];
const TIME_UNITS: [(&str, i64); 4] = [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000)];
const SIZE_SUFFIXES: [&str; 4] = [".bytes", ".buffer.size", "memory.limit", ".max.size"];
const RATE_SUFFIXES: [&str; 2] = [".throttled.rate", ".bytes.per.second"];

#[derive(Serialize)]
struct SettingRow<'a> {
    key: &'a str,
    value: Option<&'a str>,
    /// The value in a larger unit.
    readable: Option<String>,
    sensitive: bool,
    /// With the file and line, if the broker reports them.
    source: &'a str,
    is_set: bool,
    about: Option<&'static str>,
}

pub async fn of_topic(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = ConfigResource::new(ResourceKind::Topic, cx.params.required("name")?);
    show(cx, &topic, "topic_settings.html").await
}

pub async fn of_broker(cx: &Cx<'_>) -> Result<Reply, Error> {
    let broker = ConfigResource::new(ResourceKind::Broker, broker::find(cx).await?.id.to_string());
    show(cx, &broker, "broker_settings.html").await
}

async fn show(cx: &Cx<'_>, resource: &ConfigResource, template: &'static str) -> Result<Reply, Error> {
    let settings = match config_sources::settings(&cx.client, resource, &[]).await {
        Ok(settings) => settings,
        Err(error) => return Ok(cx.error_in(template, &error)),
    };

    let mut rows: Vec<_> = settings.iter().map(|setting| row(resource.kind, setting)).collect();
    rows.sort_by_key(|row| !row.is_set);
    Reply::page(template, TablePage { table: Table::new(rows, cx.params, "")? })
}

fn row(kind: ResourceKind, setting: &Setting) -> SettingRow<'_> {
    let origin = setting.synonyms.first().filter(|synonym| synonym.source == setting.source);
    SettingRow {
        key: &setting.key,
        value: setting.value.as_deref(),
        readable: setting.value.as_deref().and_then(|value| readable(&setting.key, value)),
        sensitive: setting.sensitive,
        source: origin.map_or(setting.source.words(), |synonym| synonym.words()),
        is_set: match kind {
            ResourceKind::Topic => setting.source == Source::DynamicTopicConfig,
            _ => setting.source != Source::DefaultConfig,
        },
        about: config_sources::definition(kind, &setting.key).map(|definition| definition.doc),
    }
}

/// `None` unless the key has a unit, and the value is easier to read in another.
fn readable(key: &str, value: &str) -> Option<String> {
    let number: i64 = value.parse().ok()?;
    let ends_with = |suffixes: &[&str]| suffixes.iter().any(|suffix| key.ends_with(suffix));
    if number == i64::MAX || (number == -1 && key.contains("retention.") && !key.contains("delete.")) {
        return Some("unlimited".to_owned());
    }

    if let Some((_, factor)) = TIME_SUFFIXES.iter().find(|(suffix, _)| key.ends_with(suffix)) {
        let ms = number.checked_mul(*factor)?;
        let (unit, size) = TIME_UNITS.iter().find(|(_, size)| ms >= *size && size > factor)?;
        let amount = short(ms as f64 / *size as f64);
        return Some(format!("{amount} {unit}{}", if amount == "1" { "" } else { "s" }));
    }

    let size = (number >= 1024).then(|| bytes(number as f64))?;
    if ends_with(&RATE_SUFFIXES) { Some(format!("{size}/s")) } else { ends_with(&SIZE_SUFFIXES).then_some(size) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_decides_the_unit() {
        for (key, value, expected) in [
            ("retention.ms", "259200000", Some("3 days")),
            ("a.ms", "90000", Some("1.5 minutes")),
            ("log.retention.hours", "24", Some("1 day")),
            ("log.retention.hours", "5", None),
            ("a.ms", "500", None),
            ("segment.bytes", "1073741824", Some("1 GiB")),
            ("leader.replication.throttled.rate", "2048", Some("2 KiB/s")),
            ("retention.bytes", "-1", Some("unlimited")),
            ("socket.send.buffer.bytes", "-1", None),
            ("num.partitions", "5000", None),
        ] {
            assert_eq!(readable(key, value).as_deref(), expected, "{key}={value}");
        }
    }
}
