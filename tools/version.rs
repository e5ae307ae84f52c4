//! The build script of the programs. It sets `MILLRACE_VERSION` to the package version and the commit.
//! No other crate depends on their two packages, so a new commit recompiles nothing else.

use std::path::Path;
use std::process::Command;

/// `git archive` replaces this with the commit; see `.gitattributes`.
const ARCHIVED_COMMIT: &str = "$Format:%H$";

fn main() {
    println!("cargo::rerun-if-env-changed=MILLRACE_COMMIT");
    let given = std::env::var("MILLRACE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let archived = (!ARCHIVED_COMMIT.starts_with('$')).then(|| ARCHIVED_COMMIT.to_owned());
    let commit = given.or(archived).or_else(checked_out_commit).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=MILLRACE_VERSION={} (commit {commit:.8})", env!("CARGO_PKG_VERSION"));
}

fn checked_out_commit() -> Option<String> {
    // Sources without `.git` may lie inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;

    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // For a missing file, Cargo would run this script in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
