//! Cached Python environments.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::{cache_dir, repo_root, require};

/// Returns the interpreter of the environment `name`. Installs the requirements if they have changed.
pub fn virtual_environment(name: &str, requirements: &Path) -> Result<PathBuf> {
    fs::create_dir_all(cache_dir())?;
    let lock = File::create(cache_dir().join(format!("{name}.lock")))?;
    lock.lock()?;
    let venv = cache_dir().join(name);
    let installed = venv.join("requirements.txt");
    if fs::read(&installed).ok() != Some(fs::read(requirements)?) {
        run(require::command("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
        let mut pip = Command::new("bash");
        pip.arg(repo_root().join("tests/retry.sh")).arg(venv.join("bin/pip"));
        run(pip.args(["-q", "install", "-r"]).arg(requirements))?;
        fs::copy(requirements, installed)?;
    }
    Ok(venv.join("bin/python"))
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
