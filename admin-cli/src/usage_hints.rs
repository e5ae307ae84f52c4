//! Hints for commands and options that users know from rpk and Kafka's scripts.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};

/// A word that precedes the rejected argument (or none), the argument, and the hint. The first match applies.
const HINTS: &[(&str, &str, &str)] = &[
    ("topic", "produce", "use `millrace produce TOPIC`"),
    ("topic", "consume", "use `millrace consume TOPIC`"),
    ("topic", "add-partitions", "use `millrace topic alter TOPIC --partitions TOTAL`"),
    ("topic", "alter-config", "use `millrace topic alter TOPIC --config KEY=VALUE`"),
    ("topic", "trim-prefix", "use `millrace topic trim TOPIC --before POSITION`"),
    ("cluster", "info", "use `millrace cluster describe`"),
    ("cluster", "metadata", "use `millrace cluster describe`"),
    ("cluster", "health", "use `millrace cluster status` or `millrace doctor`"),
    ("cluster", "config", "use `millrace config list cluster`"),
    ("cluster", "logdirs", "use `millrace broker log-dirs`"),
    ("group", "seek", "use `millrace group reset-offsets GROUP`"),
    ("group", "offset-delete", "use `millrace group delete-offsets GROUP TOPIC`"),
    ("broker", "decommission", "use `millrace broker drain ID`, and then `millrace broker remove ID`"),
    ("broker", "recommission", "use `millrace broker undrain ID`"),
    ("acl", "create", "use `millrace acl add`"),
    ("acl", "delete", "use `millrace acl remove`"),
    ("", "version", "use `millrace --version`"),
    ("alter", "-r", REPLICATION_FACTOR),
    ("alter", "--replication-factor", REPLICATION_FACTOR),
    ("", "--format", "use `--output FORMAT`"),
    ("group", "--topic", "to delete a group's offsets of one topic, use `millrace group delete-offsets GROUP TOPIC`"),
    ("", "--topic", "give the topic name without `--topic`"),
    ("", "--group", "give the group name without `--group`"),
    ("", "--execute", "commands apply their changes unless you add `--dry-run`; `--yes` skips the confirmation"),
    ("", "--from-beginning", "`millrace consume` starts at the beginning by default"),
    ("", "--max-messages", "use `--count COUNT`"),
    ("consume", "--offset", "use `--from POSITION`"),
];
const REPLICATION_FACTOR: &str = "use `millrace rebalance apply TOPIC --replication-factor COUNT`";

/// Replaces clap's suggestions if the rejected argument has a known equivalent.
pub fn with_hint(mut error: clap::Error, typed: &[OsString]) -> clap::Error {
    let rejected = error.get(ContextKind::InvalidSubcommand).or_else(|| error.get(ContextKind::InvalidArg));
    let Some(ContextValue::String(rejected)) = rejected else { return error };
    let has = |word: &str| word.is_empty() || typed.iter().any(|typed| typed == word);
    let is_negative = rejected.strip_prefix('-').is_some_and(|digits| digits.parse::<u64>().is_ok());
    let listed = HINTS.iter().find(|(before, argument, _)| argument == rejected && has(before));

    let hint = match listed {
        Some((_, _, hint)) => *hint,
        None if is_negative && has("consume") && (has("--from") || has("-o")) => {
            "use `--last COUNT` for the newest records"
        }
        None => return error,
    };

    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    error
}
