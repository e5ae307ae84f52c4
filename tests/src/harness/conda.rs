//! Programs from conda-forge, in the versions of `tools/conda.lock`.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::Result;

use super::{repo_root, require};

/// The directory of an unpacked package, which is downloaded once.
pub fn conda_package(name: &str) -> Result<PathBuf> {
    let script = r#". tools/lib.sh && lock "conda-$1" && conda_package "$1""#;
    let mut bash = require::command("bash");
    let output = bash.args(["-c", script, "bash", name]).current_dir(repo_root()).stderr(Stdio::inherit()).output()?;
    require::that(output.status.success(), &format!("{name} from conda-forge"));
    Ok(String::from_utf8(output.stdout)?.trim().into())
}
