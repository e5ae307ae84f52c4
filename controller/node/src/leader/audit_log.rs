//! What the log tells of decisions that somebody asked for: one line for all of a kind that were decided together, with
//! names and without values.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::{Image, Record};

/// Names of one line; of more there is the number.
const NAMES: usize = 10;

/// What is to be told of these records, which come on top of this image.
pub fn lines(before: &Image, records: &[Record]) -> Vec<String> {
    let mut news: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for record in records {
        if let Some((what, name)) = item(before, record) {
            news.entry(what).or_default().insert(name);
        }
    }
    let line = |(what, names): (&str, BTreeSet<String>)| {
        // Some names are whatever a client wants.
        let shown: Vec<String> = names.iter().take(NAMES).map(|name| name.escape_debug().to_string()).collect();
        let more = names.len() - shown.len();
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        format!("{what}: {}{rest}", shown.join(", "))
    };
    news.into_iter().map(line).collect()
}

/// What happened, and to whom.
fn item(before: &Image, record: &Record) -> Option<(&'static str, String)> {
    Some(match record {
        Record::Topic { name, .. } => ("topics created", name.clone()),
        Record::RemoveTopic { id } => ("topics deleted", before.topic_name(id)?.to_owned()),
        Record::Config(change) => {
            let of = &change.resource;
            let name = if of.name.is_empty() { "(all)" } else { &of.name };
            ("settings changed", format!("{} of {} {name}", change.key, of.kind.to_string().to_lowercase()))
        }
        Record::ScramUser(user) => ("users given a password", user.name.clone()),
        Record::RemoveScramUser { name, .. } => ("users deleted", name.clone()),
        Record::Acl(rule) => ("access rules added", format!("{} for {}", rule.name, rule.principal)),
        Record::RemoveAcl(rule) => ("access rules removed", format!("{} for {}", rule.name, rule.principal)),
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
                "settings changed: retention.ms of topic a\\nb",
                "topics created: t00, t01, t02, t03, t04, t05, t06, t07, t08, t09 and 2 more"
            ]
        );
    }
}
