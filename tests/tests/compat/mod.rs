//! Checks the current binaries against the data and interfaces recorded from each release; see `tests/compat/README.md`.

mod agent;
pub mod archive;
mod commands;
mod data;
mod features;
mod interface;
mod json;
mod manager;
mod node;
mod scripts;
mod services;
mod steps;
mod workload;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::repo_root;

type Lines = BTreeSet<String>;

/// The file `name` of every release that recorded it.
fn fixtures(name: &str) -> Result<Vec<PathBuf>> {
    let releases = fs::read_dir(repo_root().join("tests/compat"))?;
    let mut files = releases.map(|release| Ok(release?.path().join(name))).collect::<Result<Vec<_>>>()?;
    files.retain(|file| file.exists());
    ensure!(!files.is_empty(), "no release has recorded {name}");
    Ok(files)
}

/// Where to write the fixture `name`, if a release is being recorded. Existing fixtures are never overwritten.
pub fn recording(name: &str) -> Result<Option<PathBuf>> {
    let Some(release) = std::env::var_os("MILLRACE_RECORD") else { return Ok(None) };
    let dir = repo_root().join("tests/compat").join(release);
    fs::create_dir_all(&dir)?;
    Ok(Some(dir.join(name)).filter(|file| !file.exists()))
}

/// A path in the checkout that the binaries were built from.
fn source(path: &str) -> PathBuf {
    std::env::var_os("MILLRACE_SOURCE").map_or_else(repo_root, PathBuf::from).join(path)
}

/// Fails unless `current` has every line of every release's list `name`.
fn check_list(name: &str, current: &Lines) -> Result<()> {
    ensure!(!current.is_empty(), "collected nothing for {name}");
    if let Some(file) = recording(name)? {
        fs::write(file, current.iter().flat_map(|line| [line.as_str(), "\n"]).collect::<String>())?;
    }
    for file in fixtures(name)? {
        check_lines(fs::read_to_string(&file)?.lines(), current).with_context(|| file.display().to_string())?;
    }
    Ok(())
}

/// A current line may extend a recorded one by further words, as when a setting becomes dynamic.
fn check_lines<'a>(recorded: impl Iterator<Item = &'a str>, current: &Lines) -> Result<()> {
    let extended = |line: &str| current.iter().filter_map(|c| c.strip_prefix(line)).any(|rest| rest.starts_with(' '));
    let missing: Vec<&str> = recorded.filter(|line| !current.contains(*line) && !extended(line)).collect();
    ensure!(missing.is_empty(), "removed or changed since the release:\n{}", missing.join("\n"));
    Ok(())
}

#[test]
fn additions_pass_and_removals_fail() {
    let current = Lines::from(["log.dirs", "retention.ms dynamic"].map(String::from));
    let passes = |line: &str| check_lines(line.lines(), &current).is_ok();
    assert!(passes("log.dirs") && passes("retention.ms"));
    assert!(!passes("log.dir") && !passes("log.dirs dynamic"));
}
