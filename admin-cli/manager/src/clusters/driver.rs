//! Where a cluster runs, and the command of a broker on this machine. A Docker container is a [`Process`] too.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::site::Site;
use crate::error::{Context, Result, ensure};
use crate::files;
use crate::process::{Launch, Process};

pub const PROGRAM: &str = "millrace-broker";
/// A variable, because an image of an earlier release would refuse an unknown setting in its file.
pub const ARN_VARIABLE: &str = "KAFKA_MANAGED_CLUSTER_ARN";
pub const SETTINGS_FILE: &str = "server.properties";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Driver {
    Process,
    /// An attached `docker run`, which forwards signals and output.
    Docker {
        image: String,
    },
    Kubernetes(Site),
}

/// What a driver needs to know about a broker.
pub struct Broker<'a> {
    /// Unique on the machine.
    pub name: &'a str,
    /// The working directory, which holds [`SETTINGS_FILE`]. Its parent holds the certificates.
    pub dir: &'a Path,
    pub cluster_arn: &'a str,
    pub keys: &'a Path,
    /// The directory of tiered storage, if it is one.
    pub bucket_dir: Option<&'a Path>,
    pub http_address: &'a str,
    pub instance_bytes: u64,
}

impl Driver {
    pub fn check(&self) -> Result<()> {
        if let Driver::Docker { image } = self {
            let is_reference = image.starts_with(|c: char| c.is_ascii_alphanumeric())
                && image.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte));
            ensure!(is_reference, "invalid image {image:?}: use a name such as millrace:0.1.0");
        }
        Ok(())
    }

    pub fn site(&self) -> Option<&Site> {
        if let Driver::Kubernetes(site) = self { Some(site) } else { None }
    }

    pub fn launch(&self, broker: &Broker<'_>) -> Launch {
        let settings = broker.dir.join(SETTINGS_FILE);
        let Driver::Docker { image } = self else {
            let env = vec![(ARN_VARIABLE.into(), broker.cluster_arn.into())];
            return Launch { env, ..Launch::new(program()).args([settings]) };
        };

        let mount_parent = |path: &Path, options: &str| mount(path.parent().unwrap_or(path), options);
        let user = format!("--user={}:{}", rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());

        let launch = Launch::new("docker")
            .args(["run", "--name", broker.name, "--rm", "--network=host", "--no-healthcheck", "--log-driver=none"])
            .args(["--pull=never", "--cap-drop=ALL", "--security-opt=no-new-privileges", "--entrypoint", PROGRAM])
            // The key file's directory is mounted, because a mounted file would not follow a replacement.
            .args([user, mount_parent(broker.keys, ",readonly"), mount_parent(broker.dir, "")])
            .args(broker.bucket_dir.map(|dir| mount(dir, "")))
            .args([format!("--memory={}", broker.instance_bytes), format!("--workdir={}", broker.dir.display())])
            // The image's own value would override the settings file.
            .args([format!("--env=KAFKA_HTTP_LISTENERS={}", broker.http_address)])
            .args([format!("--env={ARN_VARIABLE}={}", broker.cluster_arn)])
            .args([OsString::from(image), settings.into()]);

        let env = std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("DOCKER_")).collect();
        Launch { env, ..launch }
    }

    /// Stops the broker called `name`, and kills it after `grace`.
    pub async fn stop(&self, name: &str, process: &Process, grace: Duration) -> Result<()> {
        process.stop(grace).await?;
        self.remove_container(name).await
    }

    /// A container outlives a killed `docker run`. Call this before a start, or it answers its successor's health checks.
    pub async fn remove_container(&self, name: &str) -> Result<()> {
        if !matches!(self, Driver::Docker { .. }) {
            return Ok(());
        }

        let mut remove = Command::new("docker");
        remove.args(["rm", "--force", "--volumes", name]).stdin(Stdio::null());
        // It fails if the container is gone already, which is the usual case.
        files::blocking(move || match remove.output() {
            // Without Docker there is no container, and the start says what is missing.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            output => output.map(drop).context("failed to run docker"),
        })
        .await
    }
}

/// The argument of `docker run` that mounts a directory at its own path.
fn mount(dir: &Path, options: &str) -> String {
    let dir = dir.display().to_string().replace('"', "\"\"");
    format!(r#"--mount=type=bind,"source={dir}","target={dir}"{options}"#)
}

/// The broker beside this program, or else on `PATH`.
fn program() -> PathBuf {
    let beside = std::env::current_exe().map(|own| own.with_file_name(PROGRAM));
    beside.ok().filter(|path| path.exists()).unwrap_or_else(|| PROGRAM.into())
}
