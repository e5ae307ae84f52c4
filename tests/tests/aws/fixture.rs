//! A cluster with `aws.listeners`, in a network namespace that has only loopback, and the programs that call it.
//!
//! A program finds the brokers in its environment, as lists in node order: `AWS_ENDPOINTS`, `KAFKA_BROKERS` and
//! `METRICS_URLS`. It prints `@kill N`, `@stop N`, `@start N`, `@pause N` or `@resume N` to control a node, and reads a line once that is done.
//! The reply to `@pid N` is the node's process id, and that to `@dir N` its data directory.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, Spec, free_port, program, require, virtual_environment};

const FORM_TIMEOUT: Duration = Duration::from_secs(120);

pub fn source(name: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/aws")).join(name)
}

pub struct Aws {
    pub cluster: Cluster,
    /// The programs' working and home directory.
    pub dir: Dir,
    pub python: PathBuf,
    /// By node: the ports of `aws.listeners` and `http.listeners`.
    pub ports: Vec<(u16, u16)>,
}

impl Aws {
    /// Restarts the test in its own network namespace, so call it after all downloads and before any server starts.
    /// `configure` receives [`Aws::dir`].
    pub fn start(nodes: i32, configure: impl FnOnce(Plan, &Path) -> Result<Plan>) -> Result<Aws> {
        Aws::start_with(nodes, configure, |_, spec| spec)
    }

    /// As [`Aws::start`]. `adjust` receives each node's id and spec once its ports are chosen.
    pub fn start_with(
        nodes: i32,
        configure: impl FnOnce(Plan, &Path) -> Result<Plan>,
        adjust: impl Fn(i32, Spec) -> Spec,
    ) -> Result<Aws> {
        let python = virtual_environment("py-aws", &source("python/requirements.txt"))?;
        require::loopback_only();
        let (dir, mut plan, mut ports) = (Dir::temp()?, Plan::combined(Peer::Millrace, nodes), Vec::new());
        for id in 1..=nodes {
            let (aws, http) = (free_port()?, free_port()?);
            plan = plan.set_on(id, "aws.listeners", &format!("127.0.0.1:{aws}"));
            plan = plan.set_on(id, "http.listeners", &format!("127.0.0.1:{http}"));
            ports.push((aws, http));
        }

        let mut cluster = configure(plan, dir.path())?.prepare()?;
        for id in cluster.ids() {
            let spec = cluster.spec_mut(id)?;
            *spec = adjust(id, spec.clone());
            cluster.spawn(id)?;
        }
        cluster.wait_formed(FORM_TIMEOUT)?;
        Ok(Aws { cluster, dir, python, ports })
    }

    /// A command with dummy keys, node 1 as the endpoint of every service, and nothing of the user's AWS configuration.
    pub fn command(&self, executable: impl AsRef<Path>) -> Command {
        let urls = |port: fn(&(u16, u16)) -> u16, path: &str| {
            Vec::from_iter(self.ports.iter().map(|ports| format!("http://127.0.0.1:{}{path}", port(ports))))
        };
        let endpoints = urls(|ports| ports.0, "");
        let mut command = Command::new(executable.as_ref());
        command.current_dir(self.dir.path()).env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", self.dir.path()).env("MILLRACE", program("millrace")).envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ACCESS_KEY_ID", "dummy"),
            ("AWS_SECRET_ACCESS_KEY", "dummy"),
            ("AWS_REGION", "eu-west-1"),
            ("AWS_DEFAULT_REGION", "eu-west-1"),
            ("AWS_ENDPOINT_URL", &endpoints[0]),
            ("AWS_ENDPOINTS", &endpoints.join(",")),
            ("KAFKA_BROKERS", &self.cluster.bootstrap()),
            ("METRICS_URLS", &urls(|ports| ports.1, "/metrics").join(",")),
            ("PYTHONDONTWRITEBYTECODE", "1"),
            ("LANG", "C.UTF-8"),
        ]);
        command
    }

    /// Runs the functions of `python/<module>.py` whose names start with `prefix`.
    pub fn python(&mut self, module: &str, prefix: &str) -> Result<()> {
        let mut command = self.command(&self.python);
        self.run(command.arg(source("python/test_support.py")).args([module, prefix]))
    }

    /// Runs a program to its successful end, and carries out its requests.
    pub fn run(&mut self, command: &mut Command) -> Result<()> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (mut input, output) = child.stdin.take().zip(child.stdout.take()).context("pipes")?;
        for line in BufReader::new(output).lines() {
            let line = line?;
            println!("{line}");
            match line.split_once(' ') {
                Some(("@kill", id)) => self.cluster.kill9(id.parse()?)?,
                Some(("@stop", id)) => _ = self.cluster.stop(id.parse()?)?,
                Some(("@start", id)) => self.cluster.start_node(id.parse()?)?,
                Some(("@pause", id)) => self.cluster.pause(id.parse()?)?,
                Some(("@resume", id)) => self.cluster.resume(id.parse()?)?,
                Some(("@pid", id)) => {
                    writeln!(input, "{}", self.cluster.pid(id.parse()?).context("the node is not running")?)?;
                    continue;
                }
                Some(("@dir", id)) => {
                    writeln!(input, "{}", self.cluster.spec(id.parse()?).data_dir().display())?;
                    continue;
                }
                _ => continue,
            }
            writeln!(input, "done")?;
        }
        ensure!(child.wait()?.success(), "{:?} failed\n{}", command.get_program(), self.cluster.logs());
        let panics = self.cluster.log_texts().lines().filter(|line| line.contains("panicked")).count();
        ensure!(panics == 0, "a broker panicked\n{}", self.cluster.logs());
        Ok(())
    }
}
