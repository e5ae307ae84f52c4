//! Runs `test_application.py`. It uses Python's librdkafka, because the tests' own lacks TLS and SCRAM.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::{Dir, proc, repo_root, virtual_environment};

use super::setup::PASSWORD;
use crate::applications::process::{LOG, Process};
use crate::link_kafka::TIMEOUT;

/// The idempotent producer of `orders`.
pub const SHOP: &str = "shop";
/// Copies `orders` to `parcels` in transactions.
pub const PACKER: &str = "packer";
/// The lagging consumer of `orders`.
pub const BILLING: &str = "billing";
/// The consumer of `parcels`.
pub const AUDIT: &str = "audit";
/// Each name is also the application's user and group.
pub const ALL: [&str; 4] = [SHOP, PACKER, BILLING, AUDIT];

const PROGRESS_RECORDS: usize = 12;

pub struct Applications {
    running: BTreeMap<&'static str, Process>,
    python: PathBuf,
    ca_file: String,
    dir: Dir,
}

impl Applications {
    pub fn new(ca_file: &str) -> Result<Applications> {
        let requirements = repo_root().join("tests/tests/schema_registry/requirements.txt");
        let python = virtual_environment("py-schema-registry", &requirements)?;
        let dir = Dir::temp()?;
        for name in ALL {
            fs::write(dir.path().join(format!("{name}.done")), "")?;
        }
        Ok(Applications { running: BTreeMap::new(), python, ca_file: ca_file.to_owned(), dir })
    }

    pub fn start(&mut self, names: &[&'static str], bootstrap: &str) -> Result<()> {
        for name in names {
            let mut python = Command::new(&self.python);
            python.arg(repo_root().join("tests/tests/link_kafka/full/cut_over/test_application.py"));
            python.args([name, bootstrap, &self.ca_file, PASSWORD]);
            self.running.insert(name, Process::start(&mut python, self.dir.path())?);
        }
        Ok(())
    }

    /// Stops the applications cleanly, one after the other.
    pub fn stop(&mut self, names: &[&str]) -> Result<()> {
        for name in names {
            let mut process = self.running.remove(*name).context("not running")?;
            let request = self.dir.path().join(format!("{name}.stop"));
            fs::write(&request, "")?;

            proc::wait_for(&format!("the exit of {name}"), TIMEOUT, || Ok(process.has_exited()?.then_some(())))?;
            ensure!(!request.exists(), "{name} failed:\n{}", self.log());
        }
        Ok(())
    }

    pub fn let_billing_catch_up(&self) -> Result<()> {
        Ok(fs::write(self.dir.path().join("catch-up"), "")?)
    }

    /// The numbers that an application has finished on both clusters, in that order.
    pub fn done(&self, name: &str) -> Result<Vec<i64>> {
        let text = fs::read_to_string(self.dir.path().join(format!("{name}.done")))?;
        Ok(text.lines().map(str::parse).collect::<Result<_, _>>()?)
    }

    pub fn wait_for_count(&mut self, name: &str, count: usize) -> Result<()> {
        let waited = proc::wait_for(&format!("{count} records of {name}"), TIMEOUT, || {
            for (name, process) in &mut self.running {
                ensure!(!process.has_exited()?, "{name} has exited");
            }
            Ok((self.done(name)?.len() >= count).then_some(()))
        });
        waited.with_context(|| self.log())
    }

    pub fn wait_for_progress(&mut self, names: &[&str]) -> Result<()> {
        for name in names {
            self.wait_for_count(name, self.done(name)?.len() + PROGRESS_RECORDS)?;
        }
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join(LOG)).unwrap_or_default()
    }
}
