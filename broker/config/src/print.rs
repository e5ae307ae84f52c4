//! `--print-config`: every setting with its effective value and source.

use std::fmt::Write;

use millrace_metadata::config::{ConfigDef, broker};

use crate::defaults::fallback;
use crate::settings::{Settings, definition};

const HIDDEN: &str = "[hidden]";

/// Formats the settings as a sorted properties file. Hides sensitive values, marks settings without effect, and lists
/// internal settings only if they were set.
pub fn print(settings: &Settings) -> String {
    let mut out = String::new();
    let shown = |def: &&ConfigDef| {
        (!def.internal || settings.explicit(def.name).is_some()) && !settings.providers.contains_key(def.name)
    };
    for def in broker::all().iter().copied().filter(shown).filter(|def| !broker::dynamic_only(def.name)) {
        line(&mut out, def.name, def, settings);
    }

    for (key, set) in settings.iter().filter(|(key, _)| broker::find(key).is_none()) {
        match definition(key) {
            Some(def) => line(&mut out, key, def, settings),
            // Hides the value, because plugin settings may be secrets.
            None => _ = writeln!(out, "{key}={HIDDEN}    # {}, without effect", set.source),
        }
    }

    for (key, set) in &settings.providers {
        // The parameters of a provider may be secrets.
        let value = if key.contains(".param.") { HIDDEN } else { &set.value };
        let _ = writeln!(out, "{key}={value}    # {}", set.source);
    }
    out
}

fn line(out: &mut String, key: &str, def: &ConfigDef, settings: &Settings) {
    let (value, source) = match settings.explicit(key) {
        Some(set) => (Some(set.value.clone()), set.source.to_string()),
        None => unset(def, settings),
    };
    let shown = value.as_deref().map(|value| def.display(value)).unwrap_or_default();
    let null = if value.is_none() { ", not set" } else { "" };
    let unused = if settings.has_effect(key) { "" } else { ", without effect" };
    let _ = writeln!(out, "{key}={shown}    # {source}{null}{unused}");
}

/// The value of an unset setting, and a description of its source.
fn unset(def: &ConfigDef, settings: &Settings) -> (Option<String>, String) {
    let unset = fallback(def.name, &|key| settings.explicit(key).map(|set| set.value.clone()));
    let reason = match (unset.derived_from, def.kafka_default) {
        (Some(other), _) => format!("follows from {other}"),
        (None, Some(kafka)) => format!("default instead of Kafka's {kafka}"),
        (None, None) => "default".to_owned(),
    };
    (unset.value, reason)
}
