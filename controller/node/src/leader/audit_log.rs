//! Formats the log lines for requested metadata changes: one line per kind of change in a batch, with names but no
//! values.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::{Image, Record};

/// Names per line; the rest are only counted.
const NAMES_MAX: usize = 10;

/// The log lines for `records`, which apply on top of `before`.
pub fn lines(before: &Image, records: &[Record]) -> Vec<String> {
    let mut changes: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for record in records {
        if let Some((what, name)) = describe(before, record) {
            changes.entry(what).or_default().insert(name);
        }
    }

    changes.iter().map(|(what, names)| line(what, names)).collect()
}

fn line(what: &str, names: &BTreeSet<String>) -> String {
    // Clients choose some of these names, so they are escaped.
    let shown: Vec<String> = names.iter().take(NAMES_MAX).map(|name| name.escape_debug().to_string()).collect();
    let more = names.len() - shown.len();
    let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!("{what}: {}{rest}", shown.join(", "))
}

/// The partitions in which `records` elect a leader that may lack committed records.
pub fn unclean_elections(before: &Image, records: &[Record]) -> Vec<String> {
    let mut names = Vec::new();
    for record in records {
        if let Record::PartitionChange { topic, index, delta } = record
            && delta.recovering == Some(true)
        {
            names.push(format!("{}-{index}", before.topic_name(topic).unwrap_or_default()));
        }
    }
    names
}

/// The kind of change, and the name of its subject.
fn describe(before: &Image, record: &Record) -> Option<(&'static str, String)> {
    Some(match record {
        Record::Topic { name, .. } => ("topics created", name.clone()),
        Record::RemoveTopic { id } => ("topics deleted", before.topic_name(id)?.to_owned()),
        Record::Config(change) => {
            let of = &change.resource;
            let name = if of.name.is_empty() { "(all)" } else { &of.name };
            ("configs changed", format!("{} of {} {name}", change.key, of.kind.to_string().to_lowercase()))
        }
        Record::ScramUser(user) => ("SCRAM credentials set", user.name.clone()),
        Record::RemoveScramUser { name, .. } => ("SCRAM credentials deleted", name.clone()),
        Record::Acl(rule) => ("ACLs added", format!("{} for {}", rule.name, rule.principal)),
        Record::RemoveAcl(rule) => ("ACLs removed", format!("{} for {}", rule.name, rule.principal)),
        Record::Link(link) => ("links changed", link.name.clone()),
        Record::RemoveLink { name } => ("links deleted", name.clone()),
        Record::TopicCopy { topic, copy: Some(copy) } if !copy.is_read_only() => {
            ("topics promoted", before.topic_name(topic)?.to_owned())
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use millrace_metadata::{ConfigResource, ResourceKind, TopicId};

    use super::*;

    #[test]
    fn what_belongs_together_is_one_line_without_values() {
        let topic = |n: u8| Record::Topic { name: format!("t{n:02}"), id: TopicId([n; 16]) };
        let mut records: Vec<Record> = (0..12).map(topic).collect();
        let resource = ConfigResource::new(ResourceKind::Topic, "a\nb");
        records.push(Record::config(resource, "retention.ms", Some("5000".to_owned())));
        records.push(Record::ClusterId { id: "c".to_owned() });
        assert_eq!(
            lines(&Image::default(), &records),
            [
                "configs changed: retention.ms of topic a\\nb",
                "topics created: t00, t01, t02, t03, t04, t05, t06, t07, t08, t09 and 2 more"
            ]
        );
    }
}
