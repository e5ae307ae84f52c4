//! Checks the crate graph, module cycles, and file and function sizes. `tidy.exceptions` lists exceptions; an unused
//! exception fails too, so the list only shrinks.
#![allow(clippy::unwrap_used)]

mod crates;
mod modules;
mod string_errors;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Blank lines, comments and tests count towards no limit.
const MAX_FILE_LINES: usize = 620;
const MAX_FUNCTION_LINES: usize = 90;
/// Each member of a tuple pattern counts as a parameter.
const MAX_PARAMETERS: usize = 6;

/// Deterministic crates: they take time and randomness as arguments, and never iterate over a hash map.
const PURE: &[&str] = &[
    "controller/metadata",
    "controller/balance",
    "controller/state",
    "broker/protocol/records",
    "broker/storage/log",
    "broker/storage/replica",
    "broker/coordinators/runtime",
    "broker/coordinators/groups",
    "broker/coordinators/transactions",
    "broker/coordinators/share",
    "broker/coordinators/leases",
];
const HANDLERS: &str = "broker/api/src/handlers/";
const CLOCKS: [&str; 7] =
    ["SystemTime::now", "Instant::now", "rand::rng(", "thread_rng", "OsRng", "getrandom", "Uuid::new_v4"];

fn root() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).canonicalize().unwrap()
}

fn files(dir: &Path, ends: &[&str], out: &mut Vec<PathBuf>) {
    let Ok(entries) = fs::read_dir(dir) else {
        return;
    };
    for entry in entries.flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() {
            if !matches!(name.as_str(), "target" | ".git" | "node_modules" | "millrace-data" | "corpus" | "artifacts") {
                files(&path, ends, out);
            }
        } else if ends.iter().any(|e| name.ends_with(e)) {
            out.push(path);
        }
    }
}

/// Every Rust file: its path from the root, its text, and its text without comments and tests.
fn sources() -> Vec<(String, String, String)> {
    let root = root();
    let mut found = Vec::new();
    files(&root, &[".rs"], &mut found);
    found.sort();
    found
        .into_iter()
        .map(|path| {
            let text = fs::read_to_string(&path).unwrap();
            let name = path.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
            let code = code_of(&name, &text);
            (name, text, code)
        })
        .collect()
}

/// Code that is compiled into the product: no comment lines, nothing after the first test module, no test files.
fn code_of(name: &str, text: &str) -> String {
    if name.contains("/tests/")
        || name.starts_with("tests/tidy/")
        || name.contains("/tests.rs")
        || name.contains("/benches/")
        || name.contains("/examples/")
    {
        return String::new();
    }
    let mut out = String::new();
    let mut gated = false;
    for line in text.lines() {
        let trimmed = line.trim_start();
        if gated && trimmed.starts_with("mod ") && trimmed.ends_with('{') {
            break;
        }
        gated = trimmed.starts_with("#[cfg(test)]");
        if !trimmed.starts_with("//") {
            out += line;
        }
        out.push('\n');
    }
    out
}

/// Fails on a finding that is not a listed exception, and on an exception that matches no finding.
fn assert_only_exceptions(rule: &str, findings: Vec<String>) {
    let list = fs::read_to_string(root().join("tests/tidy.exceptions")).unwrap_or_default();
    let listed: BTreeSet<&str> = list
        .lines()
        .filter(|l| !l.starts_with('#'))
        .filter_map(|l| l.split_once('\t'))
        .filter(|(r, _)| *r == rule)
        .map(|(_, what)| what.split('\t').next().unwrap_or(what))
        .collect();
    let found: BTreeSet<&str> = findings.iter().map(|f| f.split(": ").next().unwrap_or(f)).collect();
    let new: Vec<&String> = findings.iter().filter(|f| !listed.contains(f.split(": ").next().unwrap_or(f))).collect();
    let stale: Vec<&&str> = listed.iter().filter(|l| !found.contains(**l)).collect();
    assert!(new.is_empty() && stale.is_empty(), "{rule}: {new:#?}\nno longer needed in tidy.exceptions: {stale:#?}");
}

#[test]
fn modules_have_no_import_cycles() {
    let sources = sources();
    let code: Vec<_> = sources.iter().map(|(name, _, code)| (name.as_str(), code.as_str())).collect();
    assert_only_exceptions("cycles", modules::cycles(&code));
}

#[test]
fn former_names_stay_in_compat() {
    let files = sources().into_iter().filter(|(name, _, code)| shows_former_name(name, code));
    assert_only_exceptions(
        "compat",
        files.map(|(name, ..)| format!("{name}: has a hidden item, or uses one")).collect(),
    );
}

fn shows_former_name(name: &str, code: &str) -> bool {
    if name.starts_with("tests/") || name.starts_with("broker/compat/") || name.ends_with("/compat.rs") {
        return false;
    }

    let mut previous = "";
    for line in code.lines().map(str::trim) {
        let is_hidden = previous == "#[doc(hidden)]";
        let is_reexport = is_hidden && line.starts_with("pub use crate::compat::") && line.ends_with("*;");
        let is_former = line.contains("compat::") || line == "pub mod compat;" || line.starts_with("#[deprecated");
        if !is_reexport && (is_hidden || is_former) {
            return true;
        }
        previous = line;
    }
    false
}

#[test]
fn only_a_hidden_glob_may_lead_to_compat() {
    assert!(!shows_former_name("a/src/lib.rs", "mod compat;\n#[doc(hidden)]\npub use crate::compat::*;"));

    for fault in [
        "#[doc(hidden)]\npub fn former() {}",
        "#[doc(hidden)]\npub use current as former;",
        "#[doc(hidden)]\npub use crate::compat::Former;",
        "pub use crate::compat::*;",
        "fn current() { crate::compat::former() }",
        "pub mod compat;",
        "#[deprecated]\npub fn former() {}",
    ] {
        assert!(shows_former_name("a/src/lib.rs", fault), "{fault}");
        assert!(!shows_former_name("a/src/compat.rs", fault), "{fault}");
    }
}

#[test]
fn wire_structs_and_rocksdb_stay_in_their_crates() {
    let mut findings = Vec::new();
    for (name, _, code) in sources() {
        // A link is a client of another cluster.
        let may_use_wire = [
            "broker/protocol/wire/",
            "broker/api/",
            "broker/protocol/client/",
            "broker/services/admin/",
            "broker/storage/link/",
            "admin-cli/",
            "tests/",
        ]
        .iter()
        .any(|r| name.starts_with(r));
        if code.contains("kp::messages") && !name.starts_with("broker/protocol/wire/") && !name.starts_with("tests/") {
            findings.push(format!("{name} path: import Kafka's messages from millrace_wire::messages"));
        }
        if !may_use_wire
            && ["kafka_protocol", "millrace_wire::kp", "millrace_wire::messages"].iter().any(|path| code.contains(path))
        {
            findings.push(format!("{name}: Kafka message structs outside the handlers and the client"));
        }
        if !name.starts_with("broker/storage/store/")
            && !name.starts_with("controller/kv/")
            && code.contains("rocksdb::")
        {
            findings.push(format!("{name}: RocksDB outside kv and store"));
        }
    }
    assert_only_exceptions("boundaries", findings);
}

#[test]
fn pure_crates_are_deterministic() {
    let mut findings = Vec::new();
    for (name, _, code) in sources() {
        if !PURE.iter().any(|r| name.starts_with(&format!("{r}/src/"))) {
            continue;
        }
        for clock in CLOCKS.iter().filter(|c| code.contains(**c)) {
            findings.push(format!("{name} {clock}: pass time and randomness as arguments"));
        }
        for map in hash_maps(&code) {
            for call in [".iter()", ".keys()", ".values()", ".drain()", ".into_iter()", ".values_mut()", ".iter_mut()"]
            {
                if code.contains(&format!("{map}{call}")) || code.contains(&format!("in &{map} ")) {
                    findings.push(format!("{name} {map}{call}: the order of a hash map is not deterministic"));
                }
            }
        }
    }
    assert_only_exceptions("pure", findings);
}

/// Names of fields and variables that are declared as a standard hash map.
fn hash_maps(code: &str) -> BTreeSet<String> {
    let mut out = BTreeSet::new();
    for line in code.lines().filter(|l| l.contains("HashMap<") || l.contains("HashMap::") || l.contains("HashSet<")) {
        let Some((before, after)) = line.split_once(':') else {
            continue;
        };
        if !after.trim_start().trim_start_matches("Mutex<").trim_start_matches("std::collections::").starts_with("Hash")
        {
            continue;
        }
        let name: String = before.trim_end().chars().rev().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        out.insert(name.chars().rev().collect());
    }
    out
}

#[test]
fn no_handler_imports_another() {
    let mut findings = Vec::new();
    let all: Vec<_> = sources().into_iter().filter(|(n, _, _)| n.starts_with(HANDLERS)).collect();
    let handlers: BTreeSet<String> = all
        .iter()
        .filter(|(_, _, code)| code.contains(" fn handle("))
        .map(|(n, _, _)| Path::new(n).file_stem().unwrap().to_string_lossy().into_owned())
        .collect();
    assert!(handlers.len() > 30, "only {} handlers were found", handlers.len());
    for (name, _, code) in &all {
        let own = Path::new(name).file_stem().unwrap().to_string_lossy().into_owned();
        if !handlers.contains(&own) {
            continue;
        }
        for other in handlers.iter().filter(|h| **h != own) {
            if code.contains(&format!("super::{other}::")) || code.contains(&format!("handlers::{other}::")) {
                findings.push(format!("{name} {other}: a handler uses another"));
            }
        }
    }
    assert_only_exceptions("handlers", findings);
}

#[test]
fn handlers_reach_partitions_and_groups_only_through_authorization() {
    const BYPASSES: [&str; 3] = ["replicas.partition(", "replicas.partition_by_id(", "coordinators.groups"];
    let handlers = sources().into_iter().filter(|(name, _, _)| name.starts_with(HANDLERS));
    let findings = handlers.filter(|(_, _, code)| BYPASSES.iter().any(|call| code.contains(call)));
    assert_only_exceptions(
        "authorization",
        findings.map(|(name, _, _)| format!("{name}: bypasses authorization.rs")).collect(),
    );
}

#[test]
fn every_served_request_is_fuzzed() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap();
    let (table, target) = (read("broker/api/src/table/mod.rs"), read("broker/protocol/wire/src/request_list.in"));
    let fuzzed: BTreeSet<&str> = target.lines().map(|line| line.trim().trim_end_matches(',')).collect();
    let rows = table.lines().filter_map(|line| line.trim_start().split_once("Request => "));
    let served: Vec<String> = rows.map(|(name, _)| format!("{name}Request")).filter(|n| !n.contains(' ')).collect();
    assert!(served.len() > 30, "only {} rows were found", served.len());
    // Produce has a target of its own.
    let missing = served.iter().filter(|name| *name != "ProduceRequest" && !fuzzed.contains(name.as_str()));
    assert_only_exceptions(
        "fuzz",
        missing.map(|name| format!("{name}: is missing from broker/protocol/wire/src/request_list.in")).collect(),
    );
}

#[test]
fn files_and_functions_fit() {
    let mut findings = Vec::new();
    assert!(
        sources().iter().map(|(_, _, code)| functions(code).len()).sum::<usize>() > 1_000,
        "the parser found too few functions"
    );
    for (name, text, code) in sources() {
        let lines = code.lines().filter(|line| !line.is_empty()).count();
        if lines > MAX_FILE_LINES && !text.starts_with("//! Generated by") {
            findings.push(format!("{name} file: {lines} lines without tests"));
        }
        for (function, length, parameters) in functions(&code) {
            if length > MAX_FUNCTION_LINES {
                findings.push(format!("{name} {function}: {length} lines"));
            }
            if parameters > MAX_PARAMETERS {
                findings.push(format!("{name} {function}: {parameters} parameters"));
            }
        }
    }
    assert_only_exceptions("size", findings);
}

#[test]
fn each_let_binds_one_value() {
    let mut findings = Vec::new();
    for (name, _, code) in
        sources().into_iter().filter(|(name, ..)| !name.starts_with("tests/") && !name.ends_with("_tests.rs"))
    {
        for (at, _) in code.match_indices("  let (").filter(|(at, _)| binds_tuple_literal(&code[*at..])) {
            findings.push(format!("{name} {}: use one `let` for each value", code[..at].lines().count()));
        }
    }
    assert_only_exceptions("bindings", findings);
}

/// Whether the `let` statement at the start of `code` has a tuple literal as its value, and no `else`.
fn binds_tuple_literal(code: &str) -> bool {
    let value = code.split_once(" =").map_or("", |(_, value)| value.trim_start());
    let mut depth = 0;
    for (at, c) in value.char_indices() {
        depth += i32::from(c == '(') - i32::from(c == ')');
        if depth == 0 {
            return value[at..].starts_with(");");
        }
    }
    false
}

#[test]
fn only_tuple_literals_are_packed_bindings() {
    assert!(binds_tuple_literal("let (a, b) =\n (f(1), 2);"));
    assert!(!binds_tuple_literal("let (a, b) = channel();"));
    assert!(!binds_tuple_literal("let (Some(a), Some(b)) = (c, d) else { return };"));
}

/// A pattern may take a named tuple type apart, such as a partition's key. `compat.rs` keeps released signatures.
#[test]
fn no_parameter_packs_several_values() {
    let mut findings = Vec::new();
    for (name, _, code) in sources().into_iter().filter(|(name, ..)| !name.starts_with("tests/")) {
        for (at, _) in code.match_indices("fn ").filter(|(at, _)| has_tuple_parameter(&code[*at..])) {
            if !name.ends_with("/compat.rs") {
                findings.push(format!("{name} {}: use a parameter for each value", code[..at].lines().count()));
            }
        }
    }
    assert_only_exceptions("parameters", findings);
}

/// Whether the signature at the start of `code` has a tuple pattern with a tuple type.
fn has_tuple_parameter(code: &str) -> bool {
    let signature = code.split(['{', ';']).next().unwrap_or(code);
    signature.contains("): (") || signature.contains("): &(")
}

#[test]
fn only_unnamed_tuples_are_packed_parameters() {
    assert!(has_tuple_parameter("fn a(&self, (b, c): (bool, bool)) {"));
    assert!(!has_tuple_parameter("fn a((topic, index): PartitionKey) { b(|(c, d): (C, D)| c) }"));
}

/// Functions with their length in lines and their number of parameters; relies on rustfmt's indentation.
fn functions(code: &str) -> Vec<(String, usize, usize)> {
    let lines: Vec<&str> = code.lines().filter(|line| !line.is_empty()).collect();
    let mut out = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let trimmed = line.trim_start();
        let indent = line.len() - trimmed.len();
        let Some(name) = function_name(trimmed) else {
            continue;
        };
        let end = format!("{}}}", " ".repeat(indent));
        let Some(length) = lines[at..]
            .iter()
            .position(|l| **l == end || (l.trim_end().ends_with(';') && l.len() - l.trim_start().len() == indent))
        else {
            continue;
        };
        let head = lines[at..].join("\n");
        out.push((name, length + 1, parameters(&head)));
    }
    out
}

fn function_name(line: &str) -> Option<String> {
    let words = line
        .trim_start_matches("pub ")
        .trim_start_matches("pub(crate) ")
        .trim_start_matches("pub(super) ")
        .trim_start_matches("const ")
        .trim_start_matches("async ")
        .trim_start_matches("unsafe ");
    let name: String = words.strip_prefix("fn ")?.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    Some(name)
}

/// Counts the parameters of the first function in `head`, without `self`.
fn parameters(head: &str) -> usize {
    // The first parenthesis may be that of `pub(crate)`.
    let head = &head[head.find("fn ").unwrap_or(0)..];
    let Some(open) = head.find('(') else { return 0 };

    let mut depth = 0i32;
    let mut count = 0;
    let mut some = false;
    let mut last = ' ';
    for c in head[open..].chars() {
        match c {
            '(' | '[' | '{' | '<' => depth += 1,
            '>' if last == '-' => {}
            ')' | ']' | '}' | '>' => depth -= 1,
            ',' if depth == 1 => {
                count += usize::from(some);
                some = false;
            }
            // Only a tuple pattern can precede a parameter's first character.
            ',' if !some => count += 1,
            c if depth == 1 && !c.is_whitespace() => some = true,
            _ => {}
        }
        last = c;
        if depth == 0 {
            break;
        }
    }
    let with_self = head[open..]
        .trim_start_matches(['(', '\n', ' '])
        .trim_start_matches('&')
        .trim_start_matches("mut ")
        .starts_with("self");
    count + usize::from(some) - usize::from(with_self)
}

#[test]
fn every_crate_has_a_readme() {
    let crates = crates::CRATES.iter().map(|(r, _)| *r).chain(["tests"]);
    let findings = crates
        .filter(|r| !root().join(r).join("README.md").exists())
        .map(|r| format!("{r}: has no README.md"))
        .collect();
    assert_only_exceptions("readme", findings);
}

/// Cargo does not discover tests beside a `tests/main.rs`, so an undeclared file would never run.
#[test]
fn every_integration_test_is_declared() {
    let mut findings = BTreeSet::new();
    for (name, _, _) in sources() {
        let Some((package, path)) = name.split_once("/tests/") else { continue };
        let Ok(main) = fs::read_to_string(root().join(package).join("tests/main.rs")) else { continue };
        let module = path.split(['/', '.']).next().unwrap();
        if module != "main" && !main.contains(&format!("mod {module};")) {
            findings.insert(format!("{package}/tests/{module}: is not declared in main.rs"));
        }
    }
    assert_only_exceptions("declared", findings.into_iter().collect());
}

#[test]
fn no_registry_is_named() {
    // Joined at run time, so that this file passes its own check.
    let hosts: Vec<String> = [
        ["crates", "io"],
        ["static.crates", "io"],
        ["pypi", "org"],
        ["files.pythonhosted", "org"],
        ["registry.npmjs", "org"],
        ["proxy.golang", "org"],
        ["repo.maven.apache", "org"],
        ["repo1.maven", "org"],
        ["deb.debian", "org"],
        ["conda.anaconda", "org"],
    ]
    .iter()
    .map(|p| p.join("."))
    .collect();
    let mut found = Vec::new();
    files(
        &root(),
        &[".rs", ".toml", ".sh", ".md", ".xml", ".json", ".yml", ".py", ".js", ".go", ".java", "Makefile", "run"],
        &mut found,
    );
    let mut findings = Vec::new();
    for path in found {
        let text = fs::read_to_string(&path).unwrap_or_default();
        for host in hosts.iter().filter(|h| text.contains(h.as_str())) {
            findings.push(format!("{}: {host}", path.strip_prefix(root()).unwrap().display()));
        }
    }
    assert_only_exceptions("hosts", findings);
}

#[test]
fn no_source_has_a_to_do_marker() {
    let words = [["TO", "DO"].concat(), ["FIX", "ME"].concat(), ["XX", "X:"].concat()];
    let mut findings = Vec::new();
    let mut per_file: BTreeMap<String, usize> = BTreeMap::new();
    for (name, text, _) in sources() {
        let count = words.iter().map(|w| text.matches(w.as_str()).count()).sum::<usize>();
        if count > 0 {
            per_file.insert(name, count);
        }
    }
    findings.extend(per_file.into_iter().map(|(name, n)| format!("{name}: {n} to-do markers")));
    assert_only_exceptions("later", findings);
}

#[test]
fn parameters_are_counted_without_self() {
    assert_eq!(parameters("fn a()"), 0);
    assert_eq!(parameters("fn a(&self)"), 0);
    assert_eq!(parameters("fn a(&mut self, b: Map<A, B>, c: impl Fn(A, B) -> C,\n)"), 2);
    assert_eq!(parameters("fn a(b: [u8; 4], c: (A, B))"), 2);
    assert_eq!(parameters("pub(crate) fn a((b, (c, d)): (B, (C, D)), e: E)"), 4);
}
