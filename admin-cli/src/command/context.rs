//! The context of a running subcommand.

use futures::future::LocalBoxFuture;
use millrace_admin::health::Health;
use millrace_client::{Client, ClientConfig};

use super::{Example, hints};
use crate::connection::ConnectionOptions;
use crate::error::{Error, Exit};
use crate::output::{Format, Output, Render, print, report_error};
use crate::terminal::{Interrupts, Stop};

/// The full command tree, for the subcommands that document it or run others.
#[derive(Clone, Copy)]
pub struct Definition {
    pub command: fn() -> clap::Command,
    pub examples: fn() -> Examples,
    pub run: Run,
}

/// Parses and runs the words after `millrace`.
type Run = for<'a> fn(&'a [String], &'a mut Cx) -> LocalBoxFuture<'a, Result<(), Error>>;

/// The result of [`Cx::capture`].
#[derive(Debug, Default)]
pub struct Captured {
    /// `None` if the subcommand failed.
    pub output: Option<String>,
    /// Its failure or its partial failures, without remedies.
    pub errors: Vec<String>,
}

/// Each subcommand's path and examples.
pub type Examples = Vec<(Vec<String>, &'static [Example])>;

/// Holds the cluster connection, the output and the errors reported so far.
pub struct Cx {
    pub definition: Definition,
    /// The path of the subcommand, such as `topic delete`.
    subcommand: String,
    /// If set, it receives the output and the errors in place of the terminal.
    captured: Option<Captured>,
    access: ConnectionOptions,
    client: Option<Client>,
    output: Output,
    /// Exit codes of partial failures.
    partial_failures: Vec<Exit>,
    /// Whether any result was printed.
    done: bool,
    unhealthy: bool,
    target_topic: Option<String>,
    interrupt_message: Option<String>,
    interrupts: Interrupts,
}

impl Cx {
    pub fn new(access: ConnectionOptions, output: Output, definition: Definition, subcommand: String) -> Cx {
        Cx {
            definition,
            subcommand,
            captured: None,
            access,
            client: None,
            output,
            partial_failures: Vec::new(),
            done: false,
            unhealthy: false,
            target_topic: None,
            interrupt_message: None,
            interrupts: Interrupts::default(),
        }
    }

    /// Names the topic that the subcommand writes to. If it is missing, the remedy says how to create it.
    pub fn set_target_topic(&mut self, topic: &str) {
        self.target_topic = Some(topic.to_owned());
    }

    /// Returns the client, connecting on the first call.
    ///
    /// # Errors
    /// If no broker is reachable or authentication fails.
    pub async fn cluster(&mut self) -> Result<&Client, Error> {
        let client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(self.access.client_config()?).await?,
        };
        Ok(self.client.insert(client))
    }

    /// Runs another subcommand on connections of its own, and returns its JSON instead of printing it.
    pub async fn capture(&self, words: &[String], config: ClientConfig) -> Captured {
        let mut cx = Cx::new(self.access.clone(), Output::new(Format::Json, true), self.definition, String::new());
        cx.captured = Some(Captured::default());

        let run = async {
            cx.client = Some(Client::connect(config).await?);
            (self.definition.run)(words, &mut cx).await
        };
        if let Err(error) = run.await {
            cx.report_error(&error);
        }
        cx.captured.unwrap_or_default()
    }

    /// The connection options.
    pub fn access(&self) -> &ConnectionOptions {
        &self.access
    }

    /// Reports a partial failure, which affects the exit code. The subcommand continues.
    pub fn report_error(&mut self, error: &Error) {
        match &mut self.captured {
            Some(captured) => captured.errors.push(error.what()),
            None => self.partial_failures.push(report_with_hint(&self.subcommand, self.target_topic.as_deref(), error)),
        }
    }

    /// Marks the result as unhealthy, which affects the exit code.
    pub fn mark_unhealthy(&mut self) {
        self.unhealthy = true;
    }

    /// If leaders, ISRs and broker states may be outdated, prints why and marks the result as unhealthy.
    pub fn warn_if_stale(&mut self, health: &Health) {
        if let Some(staleness) = health.staleness() {
            self.warn(&staleness);
            self.mark_unhealthy();
        }
    }

    /// Prints a problem that does not affect the exit code.
    pub fn warn(&mut self, problem: &Error) {
        match &mut self.captured {
            Some(captured) => captured.errors.push(problem.what()),
            None => _ = report_error(problem),
        }
    }

    /// Sets the message shown on Ctrl-C: what continues in the cluster, and how to resume.
    pub fn set_interrupt_message(&mut self, words: impl Into<String>) {
        self.interrupt_message = Some(words.into());
    }

    /// The top-level Ctrl-C handler.
    pub fn interrupts(&self) -> Interrupts {
        self.interrupts.clone()
    }

    /// Takes over Ctrl-C for a subcommand that must clean up. It should then return [`Error::Interrupted`].
    pub fn stop(&self) -> Result<Stop, Error> {
        self.interrupts.listen()
    }

    /// The requested format, for streamed output.
    pub fn format(&self) -> Format {
        self.output.format
    }

    /// Prints a subcommand's result.
    pub fn print(&mut self, result: &impl Render) -> Result<(), Error> {
        if let Some(captured) = &mut self.captured {
            captured.output = Some(self.output.render(result)?);
            return Ok(());
        }

        self.done = !result.names().is_empty();
        if result.is_silent() { Ok(()) } else { print(&self.output.render(result)?) }
    }

    /// Prints any remaining message and returns the exit code.
    pub fn end(self, outcome: Result<(), Error>) -> Exit {
        match outcome {
            Ok(()) => match self.partial_failures.first() {
                None if self.unhealthy => Exit::Unhealthy,
                None => Exit::Done,
                Some(_) if self.done => Exit::Partly,
                Some(first) => *first,
            },
            Err(Error::Interrupted) => {
                let in_doubt = self.client.is_some_and(|client| client.has_unresolved_mutation());
                let doubt = "A change was already sent and may still be applied. Check before you retry.";
                let rest = self.interrupt_message.or_else(|| in_doubt.then(|| doubt.to_owned()));
                eprintln!("\nmillrace: interrupted{}", rest.map(|words| format!("\n  {words}")).unwrap_or_default());
                Exit::Interrupted
            }
            Err(error) => report_with_hint(&self.subcommand, self.target_topic.as_deref(), &error),
        }
    }
}

fn report_with_hint(subcommand: &str, target_topic: Option<&str>, error: &Error) -> Exit {
    let hinted = hints::remedy(subcommand, target_topic, error).map(|remedy| Error::failed(error.what(), remedy));
    report_error(hinted.as_ref().unwrap_or(error));
    error.exit()
}
