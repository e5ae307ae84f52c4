//! The arguments that describe a source, a link's settings, and some of its topics.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use millrace_admin::links::{Link, LinkedTopic};
use millrace_admin::operation_requests::throttle_rate;
use millrace_wire::extensions::LinkProperty;
use regex::Regex;

use super::comparison::Difference;
use crate::connection::link_source;
use crate::error::Error;
use crate::units::plain_value;

/// Example set-up: a link to the source.
pub const LINKED: &[&str] = &["millrace link create old --source kafka-1:9092"];

#[derive(Debug, Args)]
pub struct SourceOptions {
    /// Comma-separated brokers of the source, host:port. This cluster's brokers connect to them
    #[arg(long, value_name = "SERVERS", value_parser = NonEmptyStringValueParser::new())]
    source: Option<String>,
    /// Kafka client.properties or kcat file with the source's TLS, SCRAM, OAuth or IAM settings
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
}

impl SourceOptions {
    pub fn is_given(&self) -> bool {
        self.source.is_some() || self.source_config.is_some()
    }

    pub fn to_wire(&self) -> Result<Vec<LinkProperty>, Error> {
        let properties = link_source(self.source.as_deref(), self.source_config.as_deref())?;
        Ok(properties.into_iter().map(|(key, value)| LinkProperty { key, value: Some(value) }).collect())
    }
}

#[derive(Debug, Args)]
pub struct SettingOptions {
    /// Regular expression for the whole names of the topics to copy; repeatable [default: all]
    #[arg(long, value_name = "REGEX", value_parser = NonEmptyStringValueParser::new())]
    topics: Vec<String>,
    /// Topics to leave out; repeatable
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Vec<String>,
    /// The groups whose offsets are copied; repeatable [default: all]
    #[arg(long, value_name = "REGEX", value_parser = NonEmptyStringValueParser::new())]
    groups: Vec<String>,
    /// Groups to leave out; repeatable
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Vec<String>,
    /// Also copy the ACLs of topics, groups and transactional ids
    #[arg(long)]
    acls: bool,
    /// Also copy client quotas
    #[arg(long)]
    quotas: bool,
    /// Limit for each broker of this cluster, in MB/s or with a unit such as 500KB. 0 is unlimited
    #[arg(long, value_name = "RATE", value_parser = bytes_per_second)]
    throttle: Option<String>,
    /// Another setting of the link, such as topic.config.remote.storage.enable=true; repeatable
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE", value_parser = setting)]
    settings: Vec<(String, String)>,
}

impl SettingOptions {
    pub fn to_wire(&self) -> Vec<LinkProperty> {
        let patterns = [
            ("topics", &self.topics),
            ("topics.exclude", &self.exclude_topics),
            ("groups", &self.groups),
            ("groups.exclude", &self.exclude_groups),
        ];
        let flags = [("sync.topic.acls.enabled", self.acls), ("sync.quotas.enabled", self.quotas)];

        let mut settings = self.settings.clone();
        settings.extend(
            patterns.iter().filter(|(_, list)| !list.is_empty()).map(|(key, list)| ((*key).into(), list.join(","))),
        );
        settings.extend(flags.iter().filter(|(_, is_set)| *is_set).map(|(key, _)| ((*key).into(), "true".into())));
        settings.extend(self.throttle.clone().map(|rate| ("throttle.bytes.per.second".into(), rate)));

        settings.into_iter().map(|(key, value)| LinkProperty { key, value: Some(value) }).collect()
    }
}

fn bytes_per_second(text: &str) -> Result<String, String> {
    if let Ok(megabytes) = text.parse() {
        return Ok(throttle_rate(megabytes).unwrap_or(0).to_string());
    }

    let bytes = plain_value(".bytes", text.trim_end_matches("/s")).ok().filter(|bytes| bytes.parse::<u64>().is_ok());
    let has_unit = text.contains(['B', 'b']);
    bytes.filter(|_| has_unit).ok_or_else(|| "write whole MB/s, or a size such as 500KB".to_owned())
}

fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    Ok((key.trim().to_owned(), plain_value(key.trim(), value)?))
}

/// Selects among a link's topics.
#[derive(Debug, Args)]
pub struct TopicFilter {
    /// Regular expression for whole topic names; repeatable [default: all topics of the link]
    #[arg(long, value_name = "REGEX", value_parser = whole_name)]
    topics: Vec<Regex>,
}

impl TopicFilter {
    pub fn is_all(&self) -> bool {
        self.topics.is_empty()
    }

    pub fn select<'a>(&self, link: &'a Link) -> Vec<&'a LinkedTopic> {
        link.topics.iter().filter(|topic| self.matches(&topic.name)).collect()
    }

    /// A difference without a topic concerns all.
    pub fn concerns(&self, difference: &Difference) -> bool {
        difference.topic.as_ref().is_none_or(|topic| self.matches(topic))
    }

    fn matches(&self, name: &str) -> bool {
        self.is_all() || self.topics.iter().any(|pattern| pattern.is_match(name))
    }

    /// # Errors
    /// A pattern matches no topic, or the link has none.
    pub fn check(&self, link: &Link) -> Result<(), Error> {
        let is_unused = |pattern: &Regex| !link.topics.iter().any(|topic| pattern.is_match(&topic.name));
        if !link.topics.is_empty() && !self.topics.iter().any(is_unused) {
            return Ok(());
        }

        let what = if self.is_all() { "topic" } else { "topic that matches one of the patterns" };
        let remedy = format!("`millrace link status {}` shows its topics.", link.name);
        Err(Error::failed(format!("link {} has no {what}", link.name), remedy))
    }
}

/// A topic's name has no comma, so one separates patterns, as in a link's settings.
fn whole_name(text: &str) -> Result<Regex, regex::Error> {
    let mut is_in_braces = false;
    let parts = text.split(|c: char| {
        is_in_braces = c == '{' || (is_in_braces && c != '}');
        c == ',' && !is_in_braces
    });

    let pattern = Vec::from_iter(parts.map(str::trim)).join("|");
    Regex::new(&pattern)?;
    Regex::new(&format!("^(?:{pattern})$"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_separates_patterns_unless_it_is_in_a_repetition() {
        let pattern = whole_name("a{1,2}, b").unwrap();
        assert_eq!(["a", "aa", "aaa", "b"].map(|name| pattern.is_match(name)), [true, true, false, true]);
    }
}
