//! Flags of verbs that change something.

use std::io::{self, IsTerminal};

use clap::Args;

use super::prompt::ask;
use crate::error::Error;
use crate::text::visible_lines;

/// For verbs that change something.
#[derive(Debug, Clone, Copy, Args)]
pub struct DryRun {
    /// Only say what would be done
    #[arg(long)]
    pub dry_run: bool,
}

/// For verbs that destroy something.
#[derive(Debug, Clone, Copy, Args)]
pub struct Consent {
    /// Do not ask
    #[arg(long, short = 'y')]
    yes: bool,
}

impl Consent {
    /// Whether nobody will be asked.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Asks whoever sits at the terminal; `loss` says in full sentences what will be gone.
    ///
    /// # Errors
    /// If the answer is no, or if nobody can answer.
    pub fn ask(self, loss: &str) -> Result<(), Error> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return Err(Error::usage(
                loss,
                "Nobody can be asked here: repeat the command with --yes if that is wanted.",
            ));
        }
        eprintln!("{}", visible_lines(loss));
        match &*ask("Go on? [y/N]")?.trim().to_lowercase() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::failed("nothing was changed", "")),
        }
    }
}
