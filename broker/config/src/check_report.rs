//! `--check-config`: what becomes of each setting.

use millrace_metadata::names::escape_controls;

use crate::dynamic::LiveConfig;
use crate::error::ConfigError;
use crate::settings::{Settings, definition};

/// One line for each setting, and whether the node accepts them. `refused` are the errors of single settings. Values
/// are left out, because a provider may have supplied a secret.
pub fn check_report(settings: Settings, mut refused: Vec<ConfigError>) -> (String, bool) {
    let mut lines = Vec::new();
    let without_effect = settings.without_effect();
    for (key, set) in settings.iter() {
        if without_effect.contains(&key) {
            lines.push(("ignored", format!("{key} ({}): has no effect in Millrace", set.source)));
        } else if definition(key).is_some() {
            let provided = if settings.resolved.iter().any(|known| known == key) { ", from a provider" } else { "" };
            lines.push(("applied", format!("{key} ({}{provided})", set.source)));
        }
    }

    lines.extend(settings.providers.iter().map(|(key, set)| ("applied", format!("{key} ({})", set.source))));
    lines.extend(
        settings.initial_topics.iter().map(|new| ("applied", format!("topic {} (KAFKA_CREATE_TOPICS)", new.name))),
    );
    lines.extend(settings.unknown_variables().into_iter().map(|variable| ("ignored", variable)));
    lines.extend(settings.misplaced().into_iter().map(|notice| ("ignored", notice)));
    lines.extend(settings.translated.iter().map(|(key, notice)| ("translated", format!("{key}: {notice}"))));

    match LiveConfig::new(settings) {
        Err(error) => refused.push(error),
        Ok(live) => lines.extend(live.current().unenforced.iter().map(|setting| {
            (
                if setting.leaves_open() { "refused" } else { "ignored" },
                format!("{}. {}", setting.what(), setting.remedy()),
            )
        })),
    }

    lines.extend(refused.iter().map(|error| ("refused", error.to_string())));
    let rank = |verdict| ["applied", "translated", "ignored", "refused"].iter().position(|known| *known == verdict);
    lines.sort_by_key(|(verdict, _)| rank(*verdict));

    let text = lines.iter().map(|(verdict, line)| format!("{verdict:<10}  {}\n", escape_controls(line))).collect();
    (text, lines.iter().all(|(verdict, _)| *verdict != "refused"))
}
