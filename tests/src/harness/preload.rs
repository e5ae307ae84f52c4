//! Compiles libraries for `LD_PRELOAD`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use super::cache_dir;

/// Compiled once for each version of its C source.
pub fn preloaded_library(name: &str, code: &str) -> anyhow::Result<PathBuf> {
    let library = cache_dir().join(format!("{name}-{:08x}.so", crc32c::crc32c(code.as_bytes())));
    if !library.exists() {
        fs::create_dir_all(cache_dir())?;
        let part = library.with_extension(std::process::id().to_string());
        let source = part.with_added_extension("c");
        fs::write(&source, code)?;

        let mut cc = Command::new("cc");
        let done = cc.args(["-O2", "-Wall", "-shared", "-fPIC", "-o"]).arg(&part).arg(&source).status();
        fs::remove_file(&source)?;
        anyhow::ensure!(done.context("cc")?.success(), "failed to compile {name}.c");

        // Rename atomically, because tests run concurrently.
        fs::rename(&part, &library)?;
    }
    Ok(library)
}
