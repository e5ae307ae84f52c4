//! The commands of `millrace`. As a library, they compile beside their dependencies and not again for each commit.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acl;
mod admin;
mod agent;
mod api_versions;
mod backup;
mod bench;
mod broker;
mod cli;
mod cluster;
mod command;
mod completion;
mod config;
mod configuration;
mod connection;
mod consume;
mod context;
mod doctor;
mod group;
mod leader;
mod link;
mod managed;
mod operation;
mod output;
mod produce;
mod quota;
mod reassign;
mod rebalance;
mod records;
mod reference;
mod schema;
mod scripts;
mod sql;
mod storage;
mod terminal;
mod topic;
mod txn;
mod usage_hints;
mod user;
mod video;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use millrace_admin::{error, text, timestamp, units};

use cli::Cli;
use command::CommandGroup;
use error::{Error, Exit};
use output::report_error;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let typed: Vec<OsString> = std::env::args_os().collect();
    if matches!(&typed[..], [_, only] if only == millrace_manager::analytics::DECODER_ARGUMENT) {
        return sql::decoder::run_decoder().map_or_else(|error| report_error(&error), |()| Exit::Done).into();
    }

    if let [_, first, urls @ ..] = &typed[..]
        && first == millrace_manager::connectors::FETCH_ARGUMENT
    {
        let fetched = millrace_manager::connectors::fetch_plugins(urls);
        return fetched.map_or_else(|error| report_error(&error.into()), |()| Exit::Done).into();
    }

    let exit = match scripts::lines(&typed).unwrap_or_else(|error| error.exit()) {
        None => run(typed),
        Some(lines) => {
            let mut exits = lines.into_iter().map(|line| {
                let program = std::iter::once("millrace".into());
                run(program.chain(line.into_iter().map(OsString::from)).collect())
            });
            exits.find(|exit| *exit != Exit::Done).unwrap_or(Exit::Done)
        }
    };

    exit.into()
}

/// Runs one command line.
fn run(typed: Vec<OsString>) -> Exit {
    let matches = Cli::command().try_get_matches_from(&typed);
    let typed = matches.unwrap_or_else(|error| usage_hints::with_hint(error, &typed).exit());
    let cli = Cli::from_arg_matches(&typed).unwrap_or_else(|error| error.exit());
    let mut cx = cli.cx(&typed);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report_error(&Error::failed(format!("failed to start: {error}"), "")),
    };
    let interrupts = cx.interrupts();

    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            () = interrupts.unhandled() => Err(Error::Interrupted),
            outcome = cli.command.run(&mut cx) => outcome,
        }
    });

    // Do not wait for a thread that is blocked reading the terminal.
    runtime.shutdown_background();
    cx.end(outcome)
}
