//! `KAFKA_CREATE_TOPICS` of wurstmeister's image: `name:partitions:replicas[:cleanup.policy]`, separated by commas.

use millrace_metadata::command::NewTopic;
use millrace_metadata::config::{check, find, topic};
use millrace_metadata::names::validate_topic_name;

const POLICY: &str = "cleanup.policy";

/// `separators` is the value of `KAFKA_CREATE_TOPICS_SEPARATOR`. Each of its characters separates topics.
pub fn parse(text: &str, separators: Option<&str>) -> Result<Vec<NewTopic>, String> {
    // That image documents this shell syntax for a line break.
    let separators = separators.unwrap_or(",").replace("$'\\n'", "\n");
    let items = text.split(|c| c == '\n' || separators.contains(c)).map(str::trim).filter(|item| !item.is_empty());
    items.map(|item| parse_one(item).map_err(|why| format!("KAFKA_CREATE_TOPICS: {item}: {why}"))).collect()
}

fn parse_one(item: &str) -> Result<NewTopic, String> {
    let expected = || "write it as name:partitions:replicas, optionally followed by :compact".to_owned();
    let fields: Vec<_> = item.splitn(4, ':').collect();
    let [name, partitions, replicas, ref rest @ ..] = fields[..] else { return Err(expected()) };

    validate_topic_name(name).map_err(|error| error.message)?;
    let (Ok(partitions @ 1..), Ok(replicas @ 1..)) = (partitions.parse::<i32>(), replicas.parse::<i16>()) else {
        return Err(expected());
    };

    let mut new = NewTopic::new(name, partitions, replicas);
    if let Some((policy, def)) = rest.first().filter(|policy| !policy.is_empty()).zip(find(topic::TABLE, POLICY)) {
        check(def, policy, true).map_err(|why| format!("{POLICY}: {}", why.0))?;
        new.configs.push((POLICY.to_owned(), Some((*policy).to_owned())));
    }
    Ok(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_each_separator_and_rejects_incomplete_entries() {
        let mut compacted = NewTopic::new("b", 3, 2);
        compacted.configs.push((POLICY.to_owned(), Some("compact".to_owned())));
        let expected = Ok(vec![NewTopic::new("a", 1, 1), compacted]);
        assert_eq!(parse("a:1:1, b:3:2:compact,", None), expected);
        assert_eq!(parse("a:1:1\r\nb:3:2:compact\n", Some("$'\\n'")), expected);
        assert_eq!(parse("a:1:1:;b:3:2:compact", Some(";")), expected);
        for bad in ["a", "a:1", "a:0:1", "a:1:x", "a b:1:1", "a:1:1:tidy"] {
            assert!(parse(bad, None).unwrap_err().contains(bad), "{bad}");
        }
    }
}
