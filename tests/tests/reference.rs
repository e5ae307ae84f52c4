//! Generates the manual's reference of commands and alerts. `make fix` rewrites the pages.

use std::fmt::Write;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use expect_test::expect_file;
use millrace_tests::harness::{program, repo_root};
use regex::Regex;
use serde_json::Value;

const COMMANDS_INTRO: &str = "<!-- Generated from the programs' help by `make fix`. -->

# Commands

This is the help of every program and command. The options under \"Cluster\" and \"Output\" of [`millrace`](#millrace) apply to
all of its commands. [Command line](../cli.md) is the introduction.
";

const ALERTS_INTRO: &str = "<!-- Generated from docker/prometheus/rules/alerts.yml by `make fix`. -->

# Alerts

These are the Prometheus rules in `docker/prometheus/rules/alerts.yml`. With a `critical` alert, clients fail or soon will.
A `warning` means that a resource is nearly exhausted or redundancy is reduced.
";

/// The help of a command, split before each heading.
fn help(words: &[&str]) -> Result<Vec<String>> {
    let mut command = Command::new(program(words[0]));
    let output = command.args(&words[1..]).arg("--help").env_clear().env("COLUMNS", "96").output()?;
    ensure!(output.status.success(), "{words:?}: {output:?}");

    let mut sections = vec![String::new()];
    for line in String::from_utf8(output.stdout)?.lines() {
        if line.ends_with(':') && !line.starts_with(' ') {
            sections.push(String::new());
        }
        writeln!(sections.last_mut().unwrap(), "{}", line.trim_end())?;
    }
    Ok(sections)
}

/// Adds a command and its subcommands, without the `global` sections of their help.
fn add_command(page: &mut String, words: &[&str], global: &[String]) -> Result<()> {
    let mut sections = help(words)?;
    sections.retain(|section| global.iter().all(|known| known.trim() != section.trim()));

    let level = if words.len() > 2 { "###" } else { "##" };
    let text = sections.concat().replace("  -h, --help\n          Print help (see a summary with '-h')\n\n", "");
    let text = text.replace("Options:\nExamples:", "Examples:");
    writeln!(page, "\n{level} {}\n\n```text\n{}\n```", words.join(" "), text.trim().trim_end_matches("\n\nOptions:"))?;

    let global = if words.len() == 1 { &sections } else { global };
    let listing = sections.iter().filter(|section| section.starts_with("Commands:")).flat_map(|it| it.lines());
    for name in listing.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()) {
        if !["", "help"].contains(&name) {
            add_command(page, &[words, &[name]].concat(), global)?;
        }
    }
    Ok(())
}

#[test]
fn the_manual_lists_every_command() -> Result<()> {
    let mut page = COMMANDS_INTRO.to_owned();
    for name in ["millrace-broker", "millrace-controller", "millrace"] {
        add_command(&mut page, &[name], &[])?;
    }

    expect_file![repo_root().join("docs/reference/commands.md")].assert_eq(&page);
    Ok(())
}

/// Each entry links to the runbook, so the site's link check finds an alert that the runbook lacks.
#[test]
fn the_manual_lists_every_alert() -> Result<()> {
    let rules = std::fs::read_to_string(repo_root().join("docker/prometheus/rules/alerts.yml"))?;
    let rules: Value = serde_saphyr::from_str(&rules)?;
    let template = Regex::new(r"\{\{ \$(?:labels\.)?(\w+)[^}]*}}")?;
    let mut page = ALERTS_INTRO.to_owned();

    for group in rules["groups"].as_array().context("no groups")? {
        for rule in group["rules"].as_array().context("no rules")? {
            let field = |path: &str| rule.pointer(path).and_then(Value::as_str).with_context(|| format!("no {path}"));
            let name = field("/alert")?;
            let text = format!("{}. {}", field("/annotations/summary")?, field("/annotations/description")?);
            let text = template.replace_all(&text, |found: &regex::Captures<'_>| found[1].to_uppercase());
            let delay = field("/for").map_or_else(|_| "at once".to_owned(), |time| format!("after {time}"));

            writeln!(page, "\n## {name}\n\n{text}\n\n```text\n{}\n```\n", field("/expr")?.trim())?;
            write!(page, "It fires {delay} as `{}`. ", field("/labels/severity")?)?;
            writeln!(page, "See the [runbook](../runbook.md#{}).", name.to_lowercase())?;
        }
    }

    expect_file![repo_root().join("docs/reference/alerts.md")].assert_eq(&page);
    Ok(())
}
