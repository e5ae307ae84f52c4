//! Runs `millrace-broker --storage-tool`, which links RocksDB so that this program need not.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use millrace_admin::storage_tool::{Action, Request};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::output::warn;

const PROGRAM: &str = "millrace-broker";

/// Beside this program, or else in PATH.
fn program() -> PathBuf {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    beside.ok().filter(|path| path.exists()).unwrap_or_else(|| PROGRAM.into())
}

/// Passes each line of the output to `visit` until it returns false.
pub fn stream<T: DeserializeOwned>(
    dir: &Path,
    action: Action,
    visit: &mut dyn FnMut(T) -> Result<bool, Error>,
) -> Result<(), Error> {
    let failed = |error: &dyn std::fmt::Display| {
        Error::failed(format!("failed to run {PROGRAM}: {error}"), "Install the same version of it beside millrace.")
    };
    let request = serde_json::to_string(&Request { dir: dir.to_owned(), action });
    let request = request.map_err(|_| Error::usage("the path is not UTF-8", "Use a symbolic link."))?;

    let mut command = Command::new(program());
    command.arg("--storage-tool").arg(request).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failed(&error))?;
    for line in child.stdout.take().into_iter().flat_map(|out| BufReader::new(out).lines()) {
        let line = line.map_err(|error| failed(&error))?;
        if !visit(serde_json::from_str(&line).map_err(|error| failed(&error))?)? {
            return child.kill().and_then(|()| child.wait()).map(drop).map_err(|error| failed(&error));
        }
    }

    let mut complaint = String::new();
    if let Some(mut stderr) = child.stderr.take() {
        stderr.read_to_string(&mut complaint).map_err(|error| failed(&error))?;
    }

    match child.wait().map_err(|error| failed(&error))? {
        status if status.success() => {
            if !complaint.is_empty() {
                warn(complaint.trim());
            }
            Ok(())
        }
        status if complaint.is_empty() => Err(failed(&status)),
        _ => Err(Error::failed(
            complaint.trim().trim_start_matches("millrace-broker: ").trim_start_matches("storage: "),
            "",
        )),
    }
}

/// For requests with one line of output.
pub fn call<T: DeserializeOwned>(dir: &Path, action: Action) -> Result<T, Error> {
    let mut result = None;
    stream(dir, action, &mut |line| {
        result = Some(line);
        Ok(true)
    })?;
    result.ok_or_else(|| Error::failed(format!("{PROGRAM} printed no result"), ""))
}
