//! Cached npm packages.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::{cache_dir, repo_root, require};

/// Returns the `NODE_PATH` of the environment `name`. Installs the packages if `package_json` has changed.
pub fn node_modules(name: &str, package_json: &Path) -> Result<PathBuf> {
    require::program("node");
    require::program("npm");
    let (dir, wanted) = (cache_dir().join(name), fs::read(package_json)?);
    fs::create_dir_all(&dir)?;
    let lock = File::create(dir.join("lock"))?;
    lock.lock()?;
    if fs::read(dir.join("installed")).ok().as_ref() != Some(&wanted) {
        fs::write(dir.join("package.json"), &wanted)?;
        let mut npm = Command::new("bash");
        npm.arg(repo_root().join("tests/retry.sh")).args(["npm", "install", "--no-audit", "--no-fund"]);
        ensure!(npm.current_dir(&dir).status()?.success(), "npm install failed");
        fs::write(dir.join("installed"), wanted)?;
    }
    Ok(dir.join("node_modules"))
}

/// The `NODE_PATH` of Playwright, which drives the installed Chromium.
pub fn playwright() -> Result<PathBuf> {
    require::program("chromium");
    node_modules("node-playwright", &repo_root().join("tests/tests/console/package.json"))
}
