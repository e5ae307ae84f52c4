//! The files of the container image's `certificates` script.

use anyhow::Result;
use millrace_tests::harness::{Dir, repo_root, require};

use super::clients::{connect_as_admin, run, verify};

fn secrets() -> Result<Dir> {
    require::program("openssl");

    let dir = Dir::temp()?;
    let script = repo_root().join("docker/image/etc/kafka/docker/certificates");
    run(require::command("sh").arg(script).arg("broker-1").env("SECRETS", dir.path()))?;
    Ok(dir)
}

#[test]
fn tls_libraries_accept_the_certificate() -> Result<()> {
    let dir = secrets()?;
    verify(&dir.path().join("ca.pem"), &dir.path().join("broker-1.pem"), &["broker-1", "localhost"])
}

#[test]
fn java_and_kcat_connect_as_admin() -> Result<()> {
    let dir = secrets()?;
    connect_as_admin(dir.path(), &dir.path().join("ca.pem"), &dir.path().join("broker-1.pem"))
}
