//! Rejects new errors that are only text. `string_errors.txt` lists those that remain, and may only shrink.

use std::collections::BTreeSet;

use crate::sources;

/// The error type of each `Result` in `code`, with the position of that `Result`.
fn error_types(code: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    for (start, prefix) in code.match_indices("Result<") {
        let arguments = &code[start + prefix.len()..];
        let mut depth = 0;
        let mut comma = None;
        for (at, c) in arguments.char_indices() {
            match c {
                '<' | '(' | '[' => depth += 1,
                '>' if arguments[..at].ends_with('-') => {}
                '>' if depth == 0 => {
                    found
                        .extend(comma.map(|comma: usize| (start, arguments[comma..at].trim_matches([',', ' ', '\n']))));
                    break;
                }
                '>' | ')' | ']' => depth -= 1,
                ',' if depth == 0 => comma = comma.or(Some(at)),
                _ => {}
            }
        }
    }
    found
}

/// The name of the last item that begins in `code`.
fn last_item(code: &str) -> &str {
    let starts = ["fn ", "type ", "struct ", "enum "].map(|keyword| code.rfind(keyword).map(|at| at + keyword.len()));
    let start = starts.into_iter().flatten().max().unwrap_or(0);
    code[start..].split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap()
}

fn items_with_string_errors(code: &str) -> Vec<&str> {
    let strings = error_types(code).into_iter().filter(|(_, error)| ["String", "&str", "&'static str"].contains(error));
    strings.map(|(at, _)| last_item(&code[..at])).collect()
}

#[test]
fn no_new_error_is_a_string() {
    let mut found = BTreeSet::new();
    for (name, _, code) in sources() {
        let mut items = items_with_string_errors(&code);
        if !items.is_empty() && !name.starts_with("tests/") && !name.ends_with("/compat.rs") {
            items.sort_unstable();
            found.insert(format!("{name} {}", items.join(" ")));
        }
    }

    let lines = include_str!("string_errors.txt").lines().filter(|line| !line.starts_with('#'));
    let listed = BTreeSet::from_iter(lines.map(str::to_owned));
    let new = Vec::from_iter(found.difference(&listed));
    let stale = Vec::from_iter(listed.difference(&found));
    assert!(
        found == listed,
        "return an enum instead of a string; found {new:#?}, but string_errors.txt has {stale:#?}"
    );
}

#[test]
fn only_the_error_of_a_result_counts() {
    let code = "fn a() -> Result<Map<A, String>, E> {} fn b() -> BoxFuture<'_, Result<fn() -> (A, B), String>> {}
        fn c() -> Result<String> {} type D = Result<\n A,\n &'static str,\n>;";
    assert_eq!(items_with_string_errors(code), ["b", "D"]);
}
