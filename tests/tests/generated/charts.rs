//! The Secrets of the Helm charts.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::harness::{Dir, conda_package, repo_root};
use serde_json::Value;

use super::clients::{connect_as_admin, run, verify};

const CA: &str = "ca.crt";
const KEYSTORE: &str = "tls-combined.pem";

/// Renders the release `events` in the namespace `streams`, and writes a file for each key of its Secrets.
fn secrets(chart: &str) -> Result<Dir> {
    let mut helm = Command::new(conda_package("kubernetes-helm")?.join("bin/helm"));
    helm.args(["template", "events"]).arg(repo_root().join("docker/helm").join(chart));
    let manifests = run(helm.args(["--namespace", "streams", "--show-only", "templates/secrets.yaml"]))?;

    let dir = Dir::temp()?;
    for manifest in manifests.split("---\n").filter(|text| text.contains("kind: Secret")) {
        let secret: Value = serde_saphyr::from_str(manifest)?;
        for (key, value) in secret["data"].as_object().context("no data")? {
            let file = dir.path().join(key);
            fs::write(&file, STANDARD.decode(value.as_str().context("not a string")?)?)?;
            fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
        }
    }
    Ok(dir)
}

#[test]
fn tls_libraries_accept_the_brokers_certificate() -> Result<()> {
    let dir = secrets("millrace")?;
    let hosts = [
        "localhost",
        "events",
        "events.streams",
        "events.streams.svc",
        "events.streams.svc.cluster.local",
        "events-brokers-0.events-brokers.streams.svc.cluster.local",
        "events-controllers-0.events-controllers.streams.svc.cluster.local",
    ];
    verify(&dir.path().join(CA), &dir.path().join(KEYSTORE), &hosts)
}

#[test]
fn tls_libraries_accept_the_managers_certificate() -> Result<()> {
    let dir = secrets("millrace-manager")?;
    let hosts = ["localhost", "127.0.0.1", "events.streams.svc", "events.streams.svc.cluster.local"];
    verify(&dir.path().join(CA), &dir.path().join(KEYSTORE), &hosts)
}

#[test]
fn java_and_kcat_connect_as_admin() -> Result<()> {
    let dir = secrets("millrace")?;
    connect_as_admin(dir.path(), &dir.path().join(CA), &dir.path().join(KEYSTORE))
}
