//! A home directory for a manager, in a network namespace that has only loopback.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::{Dir, cache_dir, proc, program, repo_root, require, virtual_environment, worker_jars};
use rustix::process::Signal;

const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The lines of each log that a failed test prints.
const LOG_LINES: usize = 25;

pub struct Machine {
    home: Dir,
    python: PathBuf,
    variables: Vec<(&'static str, OsString)>,
}

impl Machine {
    /// Restarts the test in its own network namespace, so call it after all downloads.
    pub fn isolated() -> Result<Machine> {
        let python = virtual_environment("py-aws", &repo_root().join("tests/tests/aws/python/requirements.txt"))?;
        require::loopback_only();
        Ok(Machine { home: Dir::temp()?, python, variables: Vec::new() })
    }

    /// Like [`Machine::isolated`], with Kafka Connect's jars in the user's Maven repository.
    pub fn with_connect() -> Result<Machine> {
        worker_jars()?;
        let repository = env::home_dir().context("no home directory")?.join(".m2/repository");
        Ok(Machine::isolated()?.with("MILLRACE_MAVEN_REPOSITORY", repository).with("MILLRACE_CACHE", cache_dir()))
    }

    #[must_use]
    pub fn with(mut self, variable: &'static str, value: impl Into<OsString>) -> Machine {
        self.variables.push((variable, value.into()));
        self
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// A command in the home directory, with `millrace` on its path and nothing of the user's configuration.
    pub fn command(&self, executable: impl AsRef<Path>) -> Result<Command> {
        let programs = program("millrace").parent().context("no directory")?.canonicalize()?;
        let mut command = Command::new(executable.as_ref());
        command.current_dir(self.home.path()).stdin(Stdio::null()).env_clear().env("HOME", self.home.path());
        command.env("PATH", format!("{}:{}", programs.display(), env::var("PATH")?)).envs(self.variables.clone());
        command.envs([("AWS_EC2_METADATA_DISABLED", "true"), ("PYTHONDONTWRITEBYTECODE", "1"), ("LANG", "C.UTF-8")]);
        Ok(command)
    }

    /// Runs the functions of `python/test_<module>.py` whose names start with `prefix`. They must leave no process behind.
    pub fn python(&self, module: &str, prefix: &str) -> Result<()> {
        let support = repo_root().join("tests/tests/manager/python/test_support.py");
        let status = self.command(&self.python)?.arg(support).args([module, prefix]).status()?;
        ensure!(status.success(), "{module}.{prefix} failed\n{}", logs(self.home.path()));
        self.wait_until_no_process_is_left()
    }

    pub fn wait_until_no_process_is_left(&self) -> Result<()> {
        proc::wait_for("all processes to exit", EXIT_TIMEOUT, || Ok(self.processes().is_empty().then_some(())))
    }

    /// Managers and their workloads are detached, but they all work in the home directory.
    fn processes(&self) -> Vec<u32> {
        let home = self.home.path().canonicalize().unwrap_or_else(|_| self.home.path().to_owned());
        let all = fs::read_dir("/proc").into_iter().flatten().flatten();
        let own =
            all.filter(|process| fs::read_link(process.path().join("cwd")).is_ok_and(|dir| dir.starts_with(&home)));
        own.filter_map(|process| process.file_name().to_str()?.parse().ok()).collect()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // Repeated, because a manager may restart a process before it is killed itself.
        let _ = proc::wait_for("all processes to exit", EXIT_TIMEOUT, || {
            let left = self.processes();
            for pid in left.iter() {
                drop(proc::signal(*pid, Signal::KILL));
            }
            Ok(left.is_empty().then_some(()))
        });
    }
}

/// The end of each log below `dir`.
fn logs(dir: &Path) -> String {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let log = |path: PathBuf| match path.file_name().and_then(|name| name.to_str()) {
        Some("output.log" | "manager.log") => {
            let text = String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).into_owned();
            let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('\t')).collect();
            format!("--- {}\n{}\n", path.display(), lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"))
        }
        _ => logs(&path),
    };
    entries.map(log).collect()
}
