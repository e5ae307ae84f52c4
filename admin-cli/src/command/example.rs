//! Examples at the end of each `--help`. A test runs every one of them.

use serde::Serialize;

/// A line for a shell, and what has to be there so that it works.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Example {
    /// What a reader types; it begins with `millrace` or has it in a pipe.
    pub line: &'static str,
    /// Lines for a shell that make what the example names; no reader sees them.
    pub given: &'static [&'static str],
    pub on: Stage,
}

/// What an example is run against. Every example gets a new one.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// One node, broker and controller, with the id 1. It has access rules, and whoever does not log in stands over them.
    Node,
    /// Three of them, with the ids 1 to 3.
    Cluster,
    /// A fourth controller follows three nodes, with the id 4, at `node4:9093`.
    Observer,
}

/// An example on a single node that needs nothing.
pub const fn example(line: &'static str) -> Example {
    Example { line, given: &[], on: Stage::Node }
}

impl Example {
    /// What has to be done before.
    #[must_use]
    pub const fn given(self, given: &'static [&'static str]) -> Example {
        Example { given, ..self }
    }

    /// Where it makes sense.
    #[must_use]
    pub const fn on(self, on: Stage) -> Example {
        Example { on, ..self }
    }
}

/// The end of a verb's `--help`.
pub fn help(examples: &[Example]) -> String {
    let head = clap::builder::Styles::styled();
    let head = head.get_header();
    let lines: String = examples.iter().map(|example| format!("\n  {}", example.line)).collect();
    format!("{head}Examples:{head:#}{lines}")
}
