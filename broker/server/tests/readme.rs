//! Checks the API table in `docs/kafka-compatibility.md` against the versions that the broker serves.
//! With `MILLRACE_UPDATE_README` set, the test rewrites the table instead.

use std::fmt::Write;
use std::path::PathBuf;

use millrace_api::table::ROWS;

const BEGIN: &str = "<!-- apis -->\n";
const END: &str = "<!-- /apis -->\n";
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

#[test]
fn the_manual_lists_the_served_apis() {
    let path = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/kafka-compatibility.md"));
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = text.split_once(BEGIN).expect("the table's start marker");
    let (old, after) = rest.split_once(END).expect("the table's end marker");
    let new = table();
    if std::env::var_os("MILLRACE_UPDATE_README").is_some() {
        std::fs::write(&path, [before, BEGIN, &new, END, after].concat()).unwrap();
    } else {
        assert_eq!(old, new, "run `make fix` to regenerate the table");
    }
}
