//! Programs that are built from Go modules.

use std::fs::{self, File};
use std::path::PathBuf;

use anyhow::{Result, ensure};

use super::{cache_dir, repo_root, require};

const EMULATOR: &str = "github.com/aws/aws-lambda-runtime-interface-emulator/cmd/aws-lambda-rie";
const EMULATOR_VERSION: &str = "v0.0.0-20261030222936-bef5c4ba774d";

/// AWS's runtime interface emulator for Lambda, which is built once.
pub fn lambda_emulator() -> Result<PathBuf> {
    let directory = cache_dir().join(format!("aws-lambda-rie-{EMULATOR_VERSION}"));
    fs::create_dir_all(&directory)?;
    let lock = File::create(directory.join("lock"))?;
    lock.lock()?;

    let program = directory.join("aws-lambda-rie");
    if !program.exists() {
        require::program("go");
        let mut install = require::command("bash");
        install.arg(repo_root().join("tests/retry.sh")).args([
            "go",
            "install",
            &format!("{EMULATOR}@{EMULATOR_VERSION}"),
        ]);
        let output = install.env("GOBIN", &directory).output()?;
        ensure!(output.status.success(), "{install:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(program)
}
