//! Generates the manual's reference of settings from their definitions. `make fix` rewrites the pages.

use expect_test::expect_file;
use millrace_metadata::config::{Check, ConfigDef, Dynamic, SetBy, Support, broker, client_metrics, group, topic};

const NOTICE: &str = "<!-- Generated from controller/metadata/src/config by `make fix`. -->";

const BROKER_INTRO: &str = "# Broker settings

These apply to brokers and controllers. [Configuration](../configuration.md) explains where to set them, and which
[defaults differ from Kafka's](../configuration.md#defaults-that-differ-from-kafkas). Settings marked **No effect** are
accepted so that existing files work. Tiered storage also reads the [`rsm.config.*` settings](../tiered-storage.md#turn-it-on).
";

const TOPIC_INTRO: &str = "# Topic settings

Change these at any time with `millrace config set topic NAME KEY=VALUE`. Settings marked **No effect** are stored and
described, and nothing else.
";

const GROUP_INTRO: &str = "# Group settings

Change these at any time with `millrace config set group NAME KEY=VALUE`. Settings marked **No effect** are stored and
described, and nothing else.
";

const SUBSCRIPTION_INTRO: &str = "# Client metrics settings

These define a [client metrics subscription](../monitoring.md#client-metrics).
";

fn code(value: &str) -> String {
    if value.is_empty() { "empty".to_owned() } else { format!("`{value}`") }
}

fn codes(values: &[&str]) -> String {
    values.iter().copied().map(code).collect::<Vec<_>>().join(", ")
}

fn escape(text: &str) -> String {
    text.replace('*', "\\*").replace('<', "&lt;").replace("__", "\\_\\_")
}

fn valid_values(def: &ConfigDef) -> Option<String> {
    if let Support::Only(values, why) = def.support {
        let values = if values.is_empty() { "none".to_owned() } else { codes(values) };
        return Some(format!("{values} ({})", escape(why)));
    }

    match def.check {
        Check::AtLeast(min) => Some(format!("at least {min}")),
        Check::Between(min, max) => Some(format!("{min} to {max}")),
        Check::BetweenOr(min, max, other) => Some(format!("{min} to {max}, or {other}")),
        Check::Ratio(min, max) if max >= f64::MAX => Some(format!("at least {min}")),
        Check::Ratio(min, max) => Some(format!("{min} to {max}")),
        Check::OneOf(values) | Check::OneOfAnyCase(values) | Check::ListOf(values, _) => Some(codes(values)),
        Check::NonEmpty | Check::Distinct(false) => Some("not empty".to_owned()),
        Check::Any | Check::Distinct(true) | Check::ThrottledReplicas | Check::ShareOffsetReset => None,
    }
}

fn section(def: &ConfigDef, further_facts: Vec<String>) -> String {
    let default = def.default.map_or_else(|| "none".to_owned(), code);
    let kafka = def.kafka_default.map(|value| format!(" (Kafka: {})", code(value))).unwrap_or_default();
    let kind = format!("{:?}", def.kind).to_lowercase();

    let mut facts = vec![format!("Default: {default}{kafka}"), format!("Type: {kind}")];
    facts.extend(valid_values(def).map(|values| format!("Values: {values}")));
    facts.extend(further_facts);

    let effect = if def.support == Support::KnownUnused { "**No effect.** " } else { "" };
    format!("\n## {}\n\n{effect}{}\n\n- {}\n", def.name, escape(def.doc), facts.join("\n- "))
}

fn page<'a>(
    intro: &str,
    defs: impl IntoIterator<Item = &'a ConfigDef>,
    facts: fn(&ConfigDef) -> Vec<String>,
) -> String {
    let sections: String = defs.into_iter().map(|def| section(def, facts(def))).collect();
    format!("{NOTICE}\n\n{intro}{sections}")
}

fn broker_facts(def: &ConfigDef) -> Vec<String> {
    if broker::dynamic_only(def.name) {
        return vec!["Change: only at run time".to_owned()];
    }

    let when = match def.dynamic {
        Dynamic::ReadOnly => "with a restart",
        Dynamic::PerBroker => "at run time, for one broker",
        Dynamic::ClusterWide => "at run time",
    };
    let restriction = if def.set_by == SetBy::Node { "; not in a cluster configuration" } else { "" };
    vec![format!("Change: {when}{restriction}")]
}

fn broker_link(label: &str, name: &str) -> String {
    format!("{label}: [`{name}`](settings.md#{})", name.replace('.', ""))
}

fn topic_facts(def: &ConfigDef) -> Vec<String> {
    topic::synonyms(def.name).iter().take(1).map(|(name, _)| broker_link("Broker default", name)).collect()
}

fn group_facts(def: &ConfigDef) -> Vec<String> {
    let (min, max) = group::bounds(def.name);
    let related = [("Broker default", group::synonym(def.name)), ("Minimum", min), ("Maximum", max)];
    related.into_iter().filter_map(|(label, name)| Some(broker_link(label, name?))).collect()
}

#[test]
fn the_manual_lists_every_setting() {
    // `software.version` would otherwise change the page with each release.
    let brokers = page(BROKER_INTRO, broker::all().iter().copied(), broker_facts)
        .replace(&code(env!("CARGO_PKG_VERSION")), "the release");

    for (name, text) in [
        ("settings.md", brokers),
        ("topic-settings.md", page(TOPIC_INTRO, topic::TABLE, topic_facts)),
        ("group-settings.md", page(GROUP_INTRO, group::TABLE, group_facts)),
        ("client-metrics-settings.md", page(SUBSCRIPTION_INTRO, client_metrics::TABLE, |_| Vec::new())),
    ] {
        expect_file![format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"))].assert_eq(&text);
    }
}
