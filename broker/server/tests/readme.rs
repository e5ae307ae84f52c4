//! Checks the manual's tables of Kafka APIs and AWS operations against what the broker serves.
//! With `MILLRACE_UPDATE_README` set, the tests rewrite the tables instead.

use std::fmt::Write;
use std::path::PathBuf;

use millrace_api::table::ROWS;

/// APIs per table row.
const COLUMNS: usize = 3;

fn table() -> String {
    let mut out = String::new();
    writeln!(out, "|{}", " API | versions |".repeat(COLUMNS)).unwrap();
    writeln!(out, "|{}", "---|---|".repeat(COLUMNS)).unwrap();
    let lines = ROWS.len().div_ceil(COLUMNS);
    for line in 0..lines {
        out.push('|');
        for column in 0..COLUMNS {
            match ROWS.get(column * lines + line) {
                Some(row) => write!(out, " {} | {}–{} |", row.name, row.min, row.max).unwrap(),
                None => out.push_str(" | |"),
            }
        }
        out.push('\n');
    }
    out
}

/// Compares the text between the page's `<!-- marker -->` and `<!-- /marker -->`.
fn check(page: &str, marker: &str, new: &str) {
    let path = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs")).join(page);
    let (begin, end) = (format!("<!-- {marker} -->\n"), format!("<!-- /{marker} -->\n"));
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = text.split_once(&begin).expect("the table's start marker");
    let (old, after) = rest.split_once(&end).expect("the table's end marker");
    if std::env::var_os("MILLRACE_UPDATE_README").is_some() {
        std::fs::write(&path, [before, &begin, new, &end, after].concat()).unwrap();
    } else {
        assert_eq!(old, new, "run `make fix` to regenerate the table");
    }
}

#[test]
fn the_manual_lists_the_served_apis() {
    check("kafka-compatibility.md", "apis", &table());
}

#[test]
fn the_manual_lists_the_kinesis_operations() {
    check("kinesis.md", "operations", &millrace_kinesis::API.markdown());
}

#[test]
fn the_manual_lists_the_video_operations() {
    check("video.md", "operations", &millrace_video::API.markdown());
}

#[test]
fn the_manual_lists_the_firehose_operations() {
    check("firehose.md", "operations", &millrace_firehose::API.markdown());
}

#[test]
fn the_manual_lists_the_dynamodb_operations() {
    check("kcl.md", "operations", &millrace_dynamodb::API.markdown());
}

#[test]
fn the_manual_lists_the_lambda_operations() {
    check("lambda.md", "operations", &millrace_lambda::API.markdown());
}
