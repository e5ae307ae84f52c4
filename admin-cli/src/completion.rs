//! `millrace completion`.

use clap::Args;
use clap_complete::Shell;

use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Silent, print};

/// Print a shell completion script.
#[derive(Debug, Args)]
pub struct Completion {
    shell: Shell,
}

impl Subcommand for Completion {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("source <(millrace completion bash)"),
        example(
            "mkdir -p ~/.config/fish/completions; millrace completion fish > ~/.config/fish/completions/millrace.fish",
        ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut (cx.definition.command)(), "millrace", &mut script);
        print(&String::from_utf8_lossy(&script))?;
        Ok(Silent)
    }
}
