//! Finds import cycles between sibling modules, at every depth of a crate.
//!
//! A path into `a::b` from anywhere below `c` is an edge from `c` to `a`. Imports between a module and its own parent
//! are not edges, unless the parent only re-exports the item from another child.

use std::collections::{BTreeMap, BTreeSet};

/// The crate's directory, then module names.
type Module = Vec<String>;

/// Returns one line per set of sibling modules that import each other. `sources` holds paths and code without comments.
pub fn cycles(sources: &[(&str, &str)]) -> Vec<String> {
    let modules: BTreeMap<Module, &str> =
        sources.iter().filter_map(|(path, code)| Some((module(path)?, *code))).collect();
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (from, code) in &modules {
        for path in paths(code, "crate::").into_iter().chain(paths(code, "super::")) {
            let to = resolve(&modules, from, &path);
            // A module only re-exports its former names from `compat`; another rule checks that.
            if to.last().is_some_and(|name| name == "compat") {
                continue;
            }
            if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                edges.entry(from[..=fork].to_vec()).or_default().insert(to[..=fork].to_vec());
            }
        }
    }
    let reach: BTreeMap<_, _> = edges.keys().map(|start| (start, reachable(&edges, start))).collect();
    let describe = |(start, reached): (&&Module, &BTreeSet<&Module>)| {
        let cycle = reached.iter().filter(|other| reach.get(*other).is_some_and(|back| back.contains(start)));
        let names: Vec<&str> = cycle.filter_map(|module| Some(module.last()?.as_str())).collect();
        let parent = start[..start.len() - 1].join("/");
        (!names.is_empty()).then(|| format!("{parent} {}: these modules import each other", names.join(" ")))
    };
    reach.iter().filter_map(describe).collect::<BTreeSet<_>>().into_iter().collect()
}

fn module(path: &str) -> Option<Module> {
    let (package, file) = path.strip_suffix(".rs")?.split_once("/src/")?;
    let file = if file == "lib" { "" } else { file.strip_suffix("/mod").unwrap_or(file) };
    let is_root = file == "main" && package == "admin-cli";
    let names = file.split('/').filter(|name| !name.is_empty() && !is_root);
    Some([package].into_iter().chain(names).map(str::to_owned).collect())
}

/// The module that defines the item at `path`, as seen from the module `from`.
fn resolve(modules: &BTreeMap<Module, &str>, from: &Module, path: &[&str]) -> Module {
    let mut at = from.clone();
    for segment in path {
        match *segment {
            "crate" => at.truncate(1),
            "super" => at.truncate(at.len().max(2) - 1),
            "self" => {}
            name if modules.contains_key(&[&at[..], &[name.to_owned()]].concat()) => at.push(name.to_owned()),
            name => {
                let imports = modules.get(&at).map(|code| paths(code, "use ")).unwrap_or_default();
                let import = imports.iter().find(|import| import.len() > 1 && import.last() == Some(&name));
                let owner = import.map(|import| resolve(modules, &at, &import[..import.len() - 1]));
                return owner.unwrap_or(at);
            }
        }
    }
    at
}

/// Every path that starts at `prefix`, with braces expanded. The keyword `use` is not part of the path.
fn paths<'a>(code: &'a str, prefix: &str) -> Vec<Vec<&'a str>> {
    let mut found = Vec::new();
    for (at, _) in code.match_indices(prefix) {
        if !code[..at].ends_with(|c: char| is_identifier(c) || c == ':') {
            expand(code[at..].strip_prefix("use ").unwrap_or(&code[at..]), Vec::new(), &mut found);
        }
    }
    found
}

/// Parses one use tree and returns the text after it.
fn expand<'a>(text: &'a str, mut path: Vec<&'a str>, found: &mut Vec<Vec<&'a str>>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = expand(rest, path.clone(), found).trim_start_matches(|c| c != ',' && c != '}');
            match rest.strip_prefix(',') {
                Some(next) => rest = next,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let (name, rest) = text.split_at(text.find(|c| !is_identifier(c)).unwrap_or(text.len()));
    path.push(name);
    match rest.strip_prefix("::") {
        Some(rest) => expand(rest, path, found),
        None => {
            found.push(path);
            rest
        }
    }
}

fn is_identifier(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn reachable<'a>(edges: &'a BTreeMap<Module, BTreeSet<Module>>, start: &'a Module) -> BTreeSet<&'a Module> {
    let (mut seen, mut pending) = (BTreeSet::new(), vec![start]);
    while let Some(module) = pending.pop() {
        pending.extend(edges.get(module).into_iter().flatten().filter(|next| seen.insert(*next)));
    }
    seen
}

#[test]
fn a_cycle_is_found_through_braces_nested_modules_and_re_exports() {
    let check = |back: &str| {
        cycles(&[
            ("x/src/lib.rs", "pub use a::A;\npub struct Root;"),
            ("x/src/a.rs", "use crate::{\n    b::{self, inner::B as C},\n    c::*,\n};"),
            ("x/src/b/mod.rs", ""),
            ("x/src/b/inner.rs", back),
            ("x/src/c.rs", ""),
        ])
    };
    for back in ["use crate::a::A;", "use crate::A;", "fn f() { super::super::a::f() }"] {
        assert_eq!(check(back), ["x a b: these modules import each other"], "{back}");
    }
    assert_eq!(check("use crate::{c, Root};"), [""; 0]);
}
