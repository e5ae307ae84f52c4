//! `millrace user create` and `millrace user password`.

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use millrace_admin::users::credentials;
use millrace_client::admin::scram::ScramCredentials;
use millrace_metadata::scram::{MAX_ITERATIONS, MIN_ITERATIONS, ScramMechanism};
use millrace_security::sasl::Secret;
use serde::Serialize;

use super::list::Listed;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::Summary;
use crate::terminal::{DryRun, ask_secret};

/// The maximum length in bytes of a password read from a file or pipe.
const MAX_PASSWORD: u64 = 1024;

/// Create a SCRAM user.
///
/// The command prompts for the password on a terminal, and otherwise reads it from standard input. It is never an
/// argument, because other users can see those. Brokers receive only a salted hash of it.
#[derive(Debug, Args)]
pub struct Create {
    /// User name
    user: String,
    /// Change the password if the user exists
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    options: PasswordOptions,
    #[command(flatten)]
    only: DryRun,
}

/// Change a user's password for all of the user's mechanisms.
///
/// The command prompts for the password on a terminal, and otherwise reads it from standard input.
#[derive(Debug, Args)]
pub struct Password {
    /// User name
    user: String,
    #[command(flatten)]
    options: PasswordOptions,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Args)]
struct PasswordOptions {
    /// Read the password from the first line of this file
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// SCRAM-SHA-256 or SCRAM-SHA-512 (repeatable) [default: both, or the user's current mechanisms]
    #[arg(long, value_parser = mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// Hash iterations [default: 4096, or the current value]
    #[arg(long, value_parser = clap::value_parser!(i32).range(i64::from(MIN_ITERATIONS)..=i64::from(MAX_ITERATIONS)))]
    iterations: Option<i32>,
}

fn mechanism(text: &str) -> Result<ScramMechanism, String> {
    let known = || ScramMechanism::ALL.map(ScramMechanism::name).join(" or ");
    ScramMechanism::from_name(&text.to_ascii_uppercase()).ok_or_else(|| format!("expected {}", known()))
}

/// The user whose password was set.
#[derive(Debug, Serialize)]
pub struct PasswordSet {
    #[serde(flatten)]
    user: Listed,
    dry_run: bool,
}

impl Subcommand for Create {
    type Output = Summary<PasswordSet>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace user create alice --password-file secret").given(&["echo wonderland > secret"]),
        example(
            "openssl rand -hex 16 | tee secret | millrace user create bob --mechanism SCRAM-SHA-512 --iterations 8192",
        ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Summary<PasswordSet>, Error> {
        let mut there = cx.cluster().await?.describe_scram_users(Some(std::slice::from_ref(&self.user))).await?;
        match there.remove(&self.user) {
            None => settle(cx, self.user, self.options, ScramCredentials::new(), self.only, "created").await,
            Some(before) if self.replace => settle(cx, self.user, self.options, before, self.only, "changed").await,
            Some(_) => {
                let remedy = format!("Use `millrace user password {}` to change the password.", self.user);
                Err(Error::failed(format!("user {} already exists", self.user), remedy))
            }
        }
    }
}

impl Subcommand for Password {
    type Output = Summary<PasswordSet>;

    const EXAMPLES: &'static [Example] = &[example("millrace user password alice --password-file secret")
        .given(&["echo wonderland | millrace user create alice", "echo cheshire > secret"])];

    async fn run(self, cx: &mut Cx) -> Result<Summary<PasswordSet>, Error> {
        let mut there = cx.cluster().await?.describe_scram_users(Some(std::slice::from_ref(&self.user))).await?;
        let Some(before) = there.remove(&self.user) else {
            let remedy = "Run `millrace user list` to see the users.";
            return Err(Error::failed(format!("user {} does not exist", self.user), remedy));
        };
        settle(cx, self.user, self.options, before, self.only, "changed").await
    }
}

async fn settle(
    cx: &mut Cx,
    name: String,
    options: PasswordOptions,
    before: ScramCredentials,
    only: DryRun,
    done: &'static str,
) -> Result<Summary<PasswordSet>, Error> {
    let credentials = credentials(&before, &options.mechanism, options.iterations);
    if !only.dry_run {
        let password = password(options.password_file.as_deref(), &name)?;
        cx.cluster().await?.set_scram_password(&name, &credentials, &password).await?;
    }
    let user = Listed::new(name.clone(), &credentials);
    let would = if only.dry_run { "would be " } else { "" };
    let line = format!("user {name} {would}{done}: authenticates with {}", user.mechanisms().replace(',', " and "));
    Ok(Summary { name, line, value: PasswordSet { user, dry_run: only.dry_run } })
}

/// Reads the password from the file, the terminal or standard input.
fn password(file: Option<&Path>, user: &str) -> Result<Secret, Error> {
    let text = match file {
        Some(path) => {
            let failed = |error: io::Error| Error::failed(format!("{}: {error}", path.display()), "");
            line(std::fs::File::open(path).map_err(failed)?).map_err(failed)?
        }
        None if io::stdin().is_terminal() => asked(user)?,
        None => line(io::stdin().lock()).map_err(|error| Error::failed(format!("standard input: {error}"), ""))?,
    };
    if text.is_empty() {
        let remedy = "Provide it with --password-file, on standard input, or at the terminal prompt.";
        return Err(Error::usage("no password given", remedy));
    }
    Ok(Secret::new(text))
}

/// The first line without its terminator.
fn line(from: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    // UTF-16 takes two bytes for the byte order mark and for each character.
    from.take(2 * (MAX_PASSWORD + 2)).read_to_end(&mut bytes)?;
    // Clients send passwords as UTF-8, so a guess at another encoding would lock the user out.
    if !matches!(bytes[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) && std::str::from_utf8(&bytes).is_err() {
        return Err(io::Error::other("it is not valid UTF-8"));
    }

    let text = millrace_metadata::text::decode(&bytes);
    let line = text.lines().next().unwrap_or_default();
    if line.len() as u64 > MAX_PASSWORD {
        return Err(io::Error::other(format!("the first line is longer than {MAX_PASSWORD} bytes")));
    }
    Ok(line.to_owned())
}

fn asked(user: &str) -> Result<String, Error> {
    loop {
        let password = ask_secret(&format!("New password for {user}:"))?;
        if password == ask_secret("Once more:")? {
            return Ok(password);
        }
        eprintln!("The passwords do not match. Try again");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_first_line_including_spaces() {
        assert_eq!(line(" wonder land \r\nnext\n".as_bytes()).unwrap(), " wonder land ");
        assert_eq!(line("alone".as_bytes()).unwrap(), "alone");
        assert_eq!(line("\u{feff}marked\r\n".as_bytes()).unwrap(), "marked");
        assert_eq!(line("".as_bytes()).unwrap(), "");
        assert!(line("x".repeat(2000).as_bytes()).is_err());
    }
}
