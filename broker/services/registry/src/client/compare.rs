//! Shows schemas to people: indented, and beside each other.

use std::time::Duration;

use millrace_formats::{SchemaKind, json};
use serde::Serialize;
use serde::de::IgnoredAny;
use similar::{ChangeTag, TextDiff};

use crate::messages::SchemaResponse;

/// After this, the result is correct but longer than it need be.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Line {
    /// `-`, `+` or a space.
    pub change: char,
    pub text: String,
}

/// The text with a line for each member.
pub fn readable(schema: &SchemaResponse) -> String {
    let is_json =
        schema.schema_type != SchemaKind::Protobuf && serde_json::from_str::<IgnoredAny>(&schema.schema).is_ok();
    if is_json { json::indent(&schema.schema) } else { schema.schema.trim_end().to_owned() }
}

/// All lines of both, with their references, metadata and rules.
pub fn compare(from: &SchemaResponse, to: &SchemaResponse) -> Vec<Line> {
    let [from, to] = [from, to].map(whole);
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&from, &to);

    let lines = diff.iter_all_changes().map(|line| Line {
        change: match line.tag() {
            ChangeTag::Equal => ' ',
            ChangeTag::Delete => '-',
            ChangeTag::Insert => '+',
        },
        text: line.value().trim_end_matches('\n').to_owned(),
    });
    lines.collect()
}

fn whole(schema: &SchemaResponse) -> String {
    let references = schema
        .references
        .iter()
        .map(|it| format!("reference {}: subject {}, version {}", it.name, it.subject, it.version));
    let metadata =
        schema.metadata.iter().filter_map(|it| Some(format!("metadata {}", serde_json::to_string_pretty(it).ok()?)));
    let rules =
        schema.rule_set.iter().filter_map(|it| Some(format!("rules {}", serde_json::to_string_pretty(it).ok()?)));
    [readable(schema)].into_iter().chain(references).chain(metadata).chain(rules).map(|part| part + "\n").collect()
}
