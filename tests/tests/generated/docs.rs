//! The certificates that the `openssl` commands in `docs/` create.

use std::fs;

use anyhow::{Context, Result};
use millrace_tests::harness::{Dir, repo_root, require};

use super::clients::{run, verify};

/// The commands of an example up to the `cat` that writes its keystore. Those after it start brokers.
fn certificate_commands(example: &str) -> Result<String> {
    let last = example.lines().position(|line| line.trim_start().starts_with("cat ")).context("no keystore")?;
    let mut lines: Vec<&str> = example.lines().take(last + 1).collect();

    if lines.iter().any(|line| line.starts_with("for ")) {
        lines.push("break; done");
    }
    Ok(lines.join("\n"))
}

/// `keystores` names one file for each example of the page that creates certificates.
fn verify_page(page: &str, keystores: &[&str], host: &str) -> Result<()> {
    require::program("openssl");

    let text = fs::read_to_string(repo_root().join("docs").join(page))?;
    let blocks = text.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    let examples: Vec<&str> = blocks.filter(|block| block.contains("openssl req")).collect();
    assert_eq!(examples.len(), keystores.len(), "examples in {page}");

    for (example, keystore) in examples.into_iter().zip(keystores) {
        let dir = Dir::temp()?;
        run(require::command("sh").arg("-ec").arg(certificate_commands(example)?).current_dir(dir.path()))?;
        verify(&dir.path().join("ca.pem"), &dir.path().join(keystore), &[host])?;
    }
    Ok(())
}

#[test]
fn tls_libraries_accept_the_security_examples() -> Result<()> {
    verify_page("kafka-tutorial.md", &["node1.pem"], "localhost")?;
    verify_page("tls.md", &["broker.pem"], "localhost")
}

#[test]
fn tls_libraries_accept_the_securing_example() -> Result<()> {
    verify_page("securing.md", &["node1.pem"], "node1")
}

#[test]
fn tls_libraries_accept_the_kinesis_example() -> Result<()> {
    verify_page("kinesis.md", &["broker.pem"], "localhost")
}
