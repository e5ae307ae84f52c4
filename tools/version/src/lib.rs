//! Compiles the commit into a program's `main`.
//!
//! With a build script, a new commit would recompile every target of the package. A macro affects only the target that
//! expands it, so the libraries stay fresh.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// `git archive` replaces this with the commit; see `.gitattributes`.
const ARCHIVED_COMMIT: &str = "$Format:%H$";

struct Commit {
    id: String,
    /// One of these changes whenever the id does.
    files: Vec<PathBuf>,
}

/// The package version and the commit as a `&'static str`, such as `1.0.0 (commit 1a2b3c4d)`.
#[proc_macro]
pub fn program_version(_: TokenStream) -> TokenStream {
    let commit = commit();
    let suffix = format!(" (commit {:.8})", commit.id);

    // Cargo recompiles a target when a variable or a file that it has read changes.
    let mut code = String::from(r#"{ const _: Option<&str> = option_env!("MILLRACE_COMMIT");"#);
    for file in &commit.files {
        code += &format!("const _: &[u8] = include_bytes!({:?});", file.to_string_lossy());
    }

    code += &format!(r#"concat!(env!("CARGO_PKG_VERSION"), {suffix:?}) }}"#);
    code.parse().expect("the code is a block with escaped strings")
}

fn commit() -> Commit {
    let fixed = |id: &str| Commit { id: id.to_owned(), files: Vec::new() };

    let given = std::env::var("MILLRACE_COMMIT").unwrap_or_default();
    if !given.is_empty() {
        return fixed(&given);
    }
    if !ARCHIVED_COMMIT.starts_with('$') {
        return fixed(ARCHIVED_COMMIT);
    }
    checked_out_commit().unwrap_or_else(|| fixed("unknown"))
}

fn checked_out_commit() -> Option<Commit> {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR")?);
    // Sources without `.git` may lie inside an unrelated repository.
    git(&package, &["ls-files", "--error-unmatch", "Cargo.toml"])?;

    let branch = git(&package, &["rev-parse", "--symbolic-full-name", "HEAD"])?;
    let reflog = git_file(&package, "logs/HEAD")?;
    let loose_ref = git_file(&package, &branch)?;
    let mut files = vec![git_file(&package, "HEAD")?, git_file(&package, "packed-refs")?];

    // The next commit creates the ref's file, and Cargo can watch only a file that exists.
    if !reflog.is_file() && !loose_ref.is_file() {
        files.push(git_file(&package, "index")?);
    }
    files.extend([reflog, loose_ref]);
    files.retain(|file| file.is_file());

    Some(Commit { id: git(&package, &["rev-parse", "HEAD"])?, files })
}

fn git_file(dir: &Path, name: &str) -> Option<PathBuf> {
    Some(dir.join(git(dir, &["rev-parse", "--git-path", name])?))
}

fn git(dir: &Path, args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).current_dir(dir).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
