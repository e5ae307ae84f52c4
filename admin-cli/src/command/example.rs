//! Examples at the end of each `--help`. A test runs every one of them.

use serde::Serialize;

/// An example command line and its prerequisites.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Example {
    /// The displayed line. It starts with `millrace` or pipes into it.
    pub line: &'static str,
    /// Hidden shell commands that set up the example.
    pub given: &'static [&'static str],
    pub on: Stage,
}

/// The cluster that an example runs against. Each example gets a new one.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// One combined broker and controller, ID 1, with an authorizer. Anonymous clients are super users.
    Node,
    /// Three combined nodes, IDs 1 to 3.
    Cluster,
    /// Three nodes and an observer controller, ID 4, at `node4:9093`.
    Observer,
    /// One node, and another cluster at `kafka-1:9092` that has the topic `orders`.
    Link,
    /// No cluster, and an empty home directory for the manager.
    Manager,
    /// One node with `aws.listeners`, and the `AWS_*` variables.
    Video,
    /// One node with `schema.registry.listeners`, and `schema.registry.url` in the client settings.
    Registry,
    /// One node with tiered storage.
    Tiered,
}

/// A single-node example without prerequisites.
pub const fn example(line: &'static str) -> Example {
    Example { line, given: &[], on: Stage::Node }
}

impl Example {
    /// Sets the set-up commands.
    #[must_use]
    pub const fn given(self, given: &'static [&'static str]) -> Example {
        Example { given, ..self }
    }

    /// Sets the cluster type.
    #[must_use]
    pub const fn on(self, on: Stage) -> Example {
        Example { on, ..self }
    }
}

/// Formats the examples section of `--help`.
pub fn help(examples: &[Example]) -> String {
    let head = clap::builder::Styles::styled();
    let head = head.get_header();
    let lines: String = examples.iter().map(|example| format!("\n  {}", example.line)).collect();
    format!("{head}Examples:{head:#}{lines}")
}
