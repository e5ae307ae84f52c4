//! What a verb has at hand while it runs.

use millrace_client::Client;

use super::Example;
use crate::connection::Access;
use crate::error::{Error, Exit};
use crate::output::{Answer, Format, Output, complain, print};
use crate::terminal::{Interrupts, Stop};

/// The whole command line, for the verbs that document it.
#[derive(Clone, Copy)]
pub struct Definition {
    pub command: fn() -> clap::Command,
    pub examples: fn() -> Examples,
}

/// The words of each verb, with its examples.
pub type Examples = Vec<(Vec<String>, &'static [Example])>;

/// The cluster, the output, and what goes wrong on the way.
pub struct Cx {
    pub definition: Definition,
    access: Access,
    client: Option<Client>,
    output: Output,
    /// What was refused while other things were done.
    complaints: Vec<Exit>,
    /// Whether an answer tells of anything.
    done: bool,
    unwell: bool,
    meanwhile: Option<String>,
    interrupts: Interrupts,
}

impl Cx {
    pub fn new(access: Access, output: Output, definition: Definition) -> Cx {
        Cx {
            definition,
            access,
            client: None,
            output,
            complaints: Vec::new(),
            done: false,
            unwell: false,
            meanwhile: None,
            interrupts: Interrupts::default(),
        }
    }

    /// The cluster; the first call connects.
    ///
    /// # Errors
    /// If no broker can be reached, or lets this client in.
    pub async fn cluster(&mut self) -> Result<&Client, Error> {
        let client = match self.client.take() {
            Some(client) => client,
            None => Client::connect(self.access.client_config()?).await?,
        };
        Ok(self.client.insert(client))
    }

    /// How the cluster would be reached.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// One of several things is refused: the others go on, and the exit code says so.
    pub fn complain(&mut self, error: &Error) {
        self.complaints.push(complain(error));
    }

    /// The answer tells of something that somebody has to mend, and the exit code says so.
    pub fn unwell(&mut self) {
        self.unwell = true;
    }

    /// What goes on in the cluster if the command is interrupted now, and how to take it up again.
    pub fn meanwhile(&mut self, words: impl Into<String>) {
        self.meanwhile = Some(words.into());
    }

    /// Ctrl-C, as the frame hears it.
    pub fn interrupts(&self) -> Interrupts {
        self.interrupts.clone()
    }

    /// For a verb that has something to put in order at Ctrl-C; it returns [`Error::Interrupted`] then.
    pub fn stop(&self) -> Result<Stop, Error> {
        self.interrupts.listen()
    }

    /// The format that was asked for, for what is no answer.
    pub fn format(&self) -> Format {
        self.output.format
    }

    /// Prints a verb's answer.
    pub fn print(&mut self, answer: &impl Answer) -> Result<(), Error> {
        self.done = !answer.names().is_empty();
        if answer.is_silent() { Ok(()) } else { print(&self.output.render(answer)?) }
    }

    /// What the exit code says, and what is still to be told.
    pub fn end(self, outcome: Result<(), Error>) -> Exit {
        match outcome {
            Ok(()) => match self.complaints.first() {
                None if self.unwell => Exit::Unwell,
                None => Exit::Done,
                Some(_) if self.done => Exit::Partly,
                Some(first) => *first,
            },
            Err(Error::Interrupted) => {
                let in_doubt = self.client.is_some_and(|client| client.has_unresolved_mutation());
                let doubt = "A change had been sent, and may be done all the same: look before you repeat the command.";
                let rest = self.meanwhile.or_else(|| in_doubt.then(|| doubt.to_owned()));
                eprintln!("\nmillrace: interrupted{}", rest.map(|words| format!("\n  {words}")).unwrap_or_default());
                Exit::Interrupted
            }
            Err(error) => complain(&error),
        }
    }
}
