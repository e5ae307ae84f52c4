//! `--print-config`: every setting with its effective value and where that comes from.

use std::fmt::Write;

use millrace_metadata::config::{ConfigDef, broker};

use crate::defaults::fallback;
use crate::settings::{Settings, definition};

const HIDDEN: &str = "[hidden]";

/// In the format of a properties file, sorted; sensitive values are hidden, settings without effect are marked. Of the
/// internal settings those are shown that were set.
pub fn print(settings: &Settings) -> String {
    let mut out = String::new();
    let shown = |def: &&ConfigDef| !def.internal || settings.own(def.name).is_some();
    for def in broker::all().iter().copied().filter(shown).filter(|def| !broker::dynamic_only(def.name)) {
        line(&mut out, def.name, def, settings);
    }
    for (key, _) in settings.iter().filter(|(key, _)| broker::find(key).is_none()) {
        match definition(key) {
            Some(def) => line(&mut out, key, def, settings),
            None => extra(&mut out, key, settings),
        }
    }
    out
}

fn line(out: &mut String, key: &str, def: &ConfigDef, settings: &Settings) {
    let (value, source) = match settings.own(key) {
        Some(set) => (Some(set.value.clone()), set.source.to_string()),
        None => unset(def, settings),
    };
    let shown = match &value {
        Some(_) if def.sensitive() => HIDDEN,
        Some(value) => value,
        None => "",
    };
    let null = if value.is_none() { ", not set" } else { "" };
    let unused = if settings.has_effect(key) { "" } else { ", without effect" };
    let _ = writeln!(out, "{key}={shown}    # {source}{null}{unused}");
}

/// What holds although nobody set it, and why.
fn unset(def: &ConfigDef, settings: &Settings) -> (Option<String>, String) {
    let unset = fallback(def.name, &|key| settings.own(key).map(|set| set.value.clone()));
    let why = match (unset.follows, def.kafka_default) {
        (Some(other), _) => format!("follows from {other}"),
        (None, Some(kafka)) => format!("default instead of Kafka's {kafka}"),
        (None, None) => "default".to_owned(),
    };
    (unset.value, why)
}

/// Settings of plug-ins may be secrets, so that their values are not shown.
fn extra(out: &mut String, key: &str, settings: &Settings) {
    if let Some(set) = settings.own(key) {
        let _ = writeln!(out, "{key}={HIDDEN}    # {}, without effect", set.source);
    }
}
