//! `millrace config explain`.

use clap::Args;
use millrace_metadata::ConfigResource;
use millrace_metadata::config::{Check, ConfigDef, Kind as Type};
use serde::Serialize;

use super::target::{Kind, chosen};
use crate::admin::config_sources::{Setting, Source, Synonym, definition, settings, subject};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Each, Page, Render, Row};

/// Show the documentation, valid range, default and source of settings.
#[derive(Debug, Args)]
#[command(override_usage = "millrace config explain <topic|group|broker|logger> <NAME> [KEY]...\n       \
                            millrace config explain cluster [KEY]...")]
pub struct Explain {
    /// Resource type
    kind: Kind,
    /// Topic name, group name or broker ID, followed by the keys [default: all keys]
    #[arg(value_name = "NAME KEY")]
    words: Vec<String>,
}

/// A setting with its definition and sources.
#[derive(Debug, Serialize)]
pub struct Explained {
    key: String,
    /// Such as `topic orders`.
    resource: String,
    /// The effective value; null if unset or sensitive.
    value: Option<String>,
    source: Source,
    default: Option<String>,
    /// The valid values; null if unknown.
    range: Option<String>,
    read_only: bool,
    secret: bool,
    /// The values under all synonyms, in order of precedence.
    synonyms: Vec<Synonym>,
    documentation: Option<String>,
}

impl Row for Synonym {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("SET AS", |synonym| synonym.key.clone());
        columns.text("VALUE", |synonym| synonym.value.clone());
        columns.text("FOR", |synonym| synonym.words().to_owned());
    }
}

impl Render for Explained {
    fn page(&self, page: &mut Page) {
        page.gap();
        page.line(format_args!("{} of {}", self.key, self.resource));
        if let Some(documentation) = &self.documentation {
            for line in documentation.lines() {
                page.line(format_args!("  {line}"));
            }
        }

        let hidden = if self.secret { "(hidden)" } else { "" };
        let change = if self.read_only { "only in the broker's static configuration" } else { "at any time" };
        page.fields([
            ("value", self.value.as_deref().unwrap_or(hidden).into()),
            ("set for", self.synonyms.first().map_or(self.source.words(), Synonym::words).into()),
            ("default", self.default.clone().into()),
            ("range", self.range.clone().into()),
            ("can change", change.into()),
        ]);

        if self.synonyms.len() > 1 {
            page.line("In order of precedence:");
            page.table(&self.synonyms);
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.key.clone()]
    }
}

impl Subcommand for Explain {
    type Output = Each<Explained>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace config explain topic orders retention.ms").given(&["millrace topic create orders"]),
        example("millrace config explain broker 1 log.retention.ms num.partitions"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Each<Explained>, Error> {
        let (of, keys) = self.kind.split(self.words)?;
        let client = cx.cluster().await?;
        let found =
            if keys.is_empty() { settings(client, &of, &[]).await? } else { chosen(client, &of, &keys).await? };
        Ok(Each(found.into_iter().map(|setting| explained(&of, setting)).collect()))
    }
}

fn explained(of: &ConfigResource, setting: Setting) -> Explained {
    let def = definition(of.kind, &setting.key);
    let known = || def.map(|def| def.doc.to_owned());
    Explained {
        resource: subject(of),
        default: setting.default(of.kind).filter(|_| !setting.sensitive),
        range: def.and_then(range),
        read_only: setting.read_only,
        secret: setting.sensitive,
        documentation: setting.documentation.as_deref().map(plain).or_else(known),
        value: setting.value,
        source: setting.source,
        synonyms: setting.synonyms,
        key: setting.key,
    }
}

/// Strips the HTML tags from Kafka's documentation.
fn plain(documentation: &str) -> String {
    let mut text = String::with_capacity(documentation.len());
    let mut rest = documentation;
    while let Some((before, after)) = rest.split_once('<') {
        text.push_str(before);
        let is_tag = after.starts_with(|next: char| next == '/' || next.is_ascii_alphabetic());
        rest = match after.split_once('>').filter(|_| is_tag) {
            Some((_, behind)) => behind,
            None => {
                text.push('<');
                after
            }
        };
    }

    text + rest
}

/// Describes a setting's valid values.
fn range(def: &ConfigDef) -> Option<String> {
    let any = match def.kind {
        Type::Bool => Some("true or false"),
        Type::Int => Some("a 32-bit integer"),
        Type::Short => Some("a 16-bit integer"),
        Type::Long => Some("a 64-bit integer"),
        Type::Double => Some("a number"),
        Type::List => Some("a comma-separated list"),
        Type::String | Type::Class | Type::Password => None,
    };

    match def.check {
        Check::Any => any.map(str::to_owned),
        Check::AtLeast(least) => Some(format!("{least} or more")),
        Check::Between(least, most) => Some(format!("{least} to {most}")),
        Check::BetweenOr(least, most, or) => Some(format!("{least} to {most}, or {or}")),
        Check::Ratio(least, most) => Some(format!("{least} to {most}")),
        Check::OneOf(words) | Check::OneOfAnyCase(words) => Some(format!("one of {}", words.join(", "))),
        Check::ListOf(words, _) => Some(format!("a comma-separated list of {}", words.join(", "))),
        Check::Distinct(_) => Some("a comma-separated list without duplicates".to_owned()),
        Check::NonEmpty => Some("not empty".to_owned()),
        Check::ThrottledReplicas => Some("* or a comma-separated list of partition:broker".to_owned()),
        Check::ShareOffsetReset => Some("latest, earliest, or by_duration: and a duration such as PT1H".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_valid_ranges() {
        let of = |key| range(definition(millrace_metadata::ResourceKind::Topic, key).unwrap()).unwrap();
        assert_eq!(of("retention.ms"), "-1 or more");
        assert_eq!(of("min.cleanable.dirty.ratio"), "0 to 1");
        assert_eq!(of("cleanup.policy"), "a comma-separated list of compact, delete");
    }

    #[test]
    fn documentation_is_plain_text() {
        assert_eq!(plain("Use <code>-1</code> for <a href=\"x\">ever</a>, a < b"), "Use -1 for ever, a < b");
    }
}
