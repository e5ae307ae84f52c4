//! Runs the Java clients of this directory.

use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::checker::TxnOutcome;
use crate::harness::{repo_root, require};

type Output = Lines<BufReader<ChildStdout>>;

/// A JVM that is killed on drop.
pub struct Jvm(Child);

impl Jvm {
    pub fn start(jars: &Path, source: &str, args: &[&str]) -> Result<(Jvm, Output)> {
        let mut command = require::command("java");
        command.args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]).arg(jars.join("*"));
        command.arg(repo_root().join("tests/src/chaos").join(source)).args(args);

        let mut jvm = Jvm(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = jvm.0.stdout.take().context("no standard output")?;
        Ok((jvm, BufReader::new(output).lines()))
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A transactional producer that writes each record to all partitions of one topic.
pub struct JavaWriter {
    jvm: Jvm,
    output: Output,
}

impl JavaWriter {
    /// `timeout` is that of a request.
    pub fn start(
        jars: &Path,
        servers: &str,
        topic: &str,
        partitions: i32,
        id: &str,
        timeout: Duration,
    ) -> Result<Self> {
        let args = [servers, topic, &partitions.to_string(), id, &timeout.as_millis().to_string()];
        let (jvm, output) = Jvm::start(jars, "TableWriter.java", &args)?;
        Ok(JavaWriter { jvm, output })
    }

    /// Runs one transaction. `records` are keys with the sizes of their values, or `None` for a tombstone.
    pub fn transact(&mut self, records: &[(String, Option<usize>)], commits: bool) -> Result<TxnOutcome> {
        let input = self.jvm.0.stdin.as_mut().context("no standard input")?;
        write!(input, "{}", if commits { "commit" } else { "abort" })?;
        for (key, bytes) in records {
            match bytes {
                Some(bytes) => write!(input, " {key}={bytes}")?,
                None => write!(input, " {key}")?,
            }
        }
        writeln!(input)?;

        for line in &mut self.output {
            match line?.as_str() {
                "outcome committed" => return Ok(TxnOutcome::Committed),
                "outcome aborted" => return Ok(TxnOutcome::Aborted),
                "outcome unknown" => return Ok(TxnOutcome::Unknown),
                logged => eprintln!("{logged}"),
            }
        }
        bail!("the Java producer exited")
    }
}
