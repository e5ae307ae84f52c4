//! The `--dry-run` and `--yes` flags.

use std::io::{self, IsTerminal};

use clap::Args;

use super::prompt::ask;
use crate::error::Error;
use crate::text::visible_lines;

/// For subcommands that change something.
#[derive(Debug, Clone, Copy, Args)]
pub struct DryRun {
    /// Show what would change without changing it
    #[arg(long)]
    pub dry_run: bool,
}

/// For destructive subcommands.
#[derive(Debug, Clone, Copy, Args)]
pub struct Confirmation {
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
}

impl Confirmation {
    /// Whether the prompt is skipped.
    pub fn is_given(self) -> bool {
        self.yes
    }

    /// Prompts for confirmation. `loss` describes in full sentences what will be deleted.
    ///
    /// # Errors
    /// If the user declines, or there is no terminal.
    pub fn ask(self, loss: &str) -> Result<(), Error> {
        if self.yes {
            return Ok(());
        }

        if !is_interactive() {
            return Err(Error::usage(
                loss,
                "Cannot ask for confirmation without a terminal. Repeat the command with --yes to confirm.",
            ));
        }

        eprintln!("{}", visible_lines(loss));
        match &*ask("Continue? [y/N]")?.trim().to_lowercase() {
            "y" | "yes" => Ok(()),
            _ => Err(Error::failed("nothing was changed", "")),
        }
    }
}

/// Both flags, for subcommands that can lose data.
#[derive(Debug, Clone, Copy, Args)]
pub struct Destructive {
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub only: DryRun,
}

impl Destructive {
    pub fn dry_run(self) -> bool {
        self.only.dry_run
    }

    /// Whether the user sees the losses, in a prompt or a dry run. Finding them can be slow.
    pub fn shows_losses(self) -> bool {
        self.dry_run() || !self.confirmation.is_given()
    }

    /// The verb for the result of a deletion.
    pub fn deleted(self) -> &'static str {
        if self.dry_run() { "would be deleted" } else { "deleted" }
    }

    /// As [`Confirmation::ask`]. A dry run needs no confirmation.
    pub fn confirm(self, loss: &str) -> Result<(), Error> {
        if self.dry_run() { Ok(()) } else { self.confirmation.ask(loss) }
    }

    /// As [`Destructive::confirm`], for a subcommand that scripts may run without `--yes`.
    pub fn confirm_on_terminal(self, loss: &str) -> Result<(), Error> {
        if is_interactive() { self.confirm(loss) } else { Ok(()) }
    }
}

fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}
