//! A single node with an authorizer and PLAINTEXT, SASL and HTTP listeners, and the CLI pointed at it.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use millrace_tests::harness::{Broker, Peer, Spec, free_port, http_get, proc, program};
use millrace_tests::raw::Conn;
use serde_json::Value;

pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Of every SCRAM user. The CLI finds it in the file `password`.
pub const PASSWORD: &str = "compat-test-password";

pub struct Node {
    pub spec: Spec,
    pub sasl_port: u16,
    pub http_port: u16,
}

impl Node {
    pub fn new(settings: &[(&str, &str)]) -> Result<Node> {
        let (spec, sasl_port, http_port) = (Spec::new(Peer::Millrace)?, free_port()?, free_port()?);
        std::fs::write(spec.dir.path().join("password"), PASSWORD)?;
        let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{sasl_port}", spec.addr());
        let spec = spec
            .set("listeners", &listeners)
            .set("http.listeners", &format!("127.0.0.1:{http_port}"))
            .set("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512")
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("super.users", "User:ANONYMOUS");
        let spec = settings.iter().fold(spec, |spec, (key, value)| spec.set(key, value));
        Ok(Node { spec, sasl_port, http_port })
    }

    /// Returns once all partitions and groups are loaded.
    pub fn start(&self) -> Result<Broker> {
        let broker = Broker::start(&self.spec)?;
        proc::wait_for(
            "/readyz",
            TIMEOUT,
            || Ok((http_get(self.http_port, "/readyz", "*/*")?.0 == 200).then_some(())),
        )?;
        Ok(broker)
    }

    pub fn dir(&self) -> &Path {
        self.spec.dir.path()
    }

    /// Connects as a super user.
    pub fn connect(&self) -> Result<Conn> {
        Conn::open(self.spec.port)
    }

    pub fn authenticate(&self, mechanism: &str, user: &str) -> Result<Conn> {
        let mut conn = Conn::open(self.sasl_port)?;
        conn.log_in_by(mechanism, user, PASSWORD)?;
        Ok(conn)
    }

    /// Commits an offset for partition 0, once the coordinator has loaded.
    pub fn commit(&self, group: &str, topic: &str, offset: i64) -> Result<()> {
        let mut conn = self.connect()?;
        conn.coordinator(group)?;
        proc::wait_for("the coordinator", TIMEOUT, || Ok((conn.committed(group, topic, 0)?.0 == 0).then_some(())))?;
        assert_eq!(conn.commit(group, topic, offset)?, 0, "OffsetCommit of {group}");
        Ok(())
    }

    /// Prepares a command line. A `kafka-*` script is `millrace` under another name.
    pub fn command(&self, line: &str) -> Command {
        let (name, args) = line.split_once(' ').unwrap_or((line, ""));
        let mut command = Command::new(program(if name.starts_with("kafka-") { "millrace" } else { name }));
        command.arg0(name).args(args.split_whitespace()).current_dir(self.dir()).stdin(Stdio::null());
        command.env_clear().env("HOME", self.dir()).env("MILLRACE_BOOTSTRAP_SERVER", self.spec.addr());
        command
    }

    /// The standard output of a command line that must succeed.
    pub fn run(&self, line: &str) -> Result<String> {
        let output = self.command(line).output()?;
        ensure!(output.status.success(), "{line}: {}\n{}", output.status, String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    pub fn cli(&self, args: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("millrace {args} -o json"))?)?)
    }
}
