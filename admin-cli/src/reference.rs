//! `millrace reference`: describes the command tree for packaging and tests.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use clap_complete::{Shell, generate_to};
use serde::Serialize;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Columns, Row, list};

/// List all commands with their examples, and generate man pages and shell completions.
#[derive(Debug, Args)]
#[command(hide = true)]
pub struct Reference {
    /// Output directory for man pages, one per command
    #[arg(long, value_name = "DIR")]
    man: Option<PathBuf>,
    /// Output directory for completion scripts, one per shell
    #[arg(long, value_name = "DIR")]
    completions: Option<PathBuf>,
}

/// A subcommand and its examples.
#[derive(Debug, Serialize)]
pub struct Entry {
    command: Vec<String>,
    examples: &'static [Example],
}

impl Row for Entry {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("COMMAND", Row::name);
        columns.text("EXAMPLES", |entry: &Entry| list(entry.examples.iter().map(|example| example.line)));
    }

    fn name(&self) -> String {
        self.command.join(" ")
    }
}

impl Subcommand for Reference {
    type Output = Vec<Entry>;

    const EXAMPLES: &'static [Example] = &[example("millrace reference --man man --completions completions")];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Entry>, Error> {
        if let Some(dir) = &self.man {
            into(dir, |dir| clap_mangen::generate_to((cx.definition.command)(), dir))?;
        }
        if let Some(dir) = &self.completions {
            let write =
                |shell: &Shell| generate_to(*shell, &mut (cx.definition.command)(), "millrace", dir).map(|_| ());
            into(dir, |_| Shell::value_variants().iter().try_for_each(write))?;
        }
        let subcommands = (cx.definition.examples)().into_iter();
        Ok(subcommands.map(|(command, examples)| Entry { command, examples }).collect())
    }
}

/// Writes files into a directory, creating it if needed.
fn into(dir: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Error> {
    let written = std::fs::create_dir_all(dir).and_then(|()| write(dir));
    written.map_err(|error| Error::failed(format!("{}: {error}", dir.display()), ""))
}
