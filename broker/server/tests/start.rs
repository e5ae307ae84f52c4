//! Runs the binary: startup errors, a normal start and shutdown.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// Generous, for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace-broker"));
    command.env_clear().stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn with(overrides: &[&str]) -> Command {
    let mut command = program();
    for o in overrides.iter() {
        command.args(["--override", o]);
    }
    command
}

fn in_dir(dir: &Path, overrides: &[&str]) -> Command {
    let mut command = with(overrides);
    command.args(["--override", &format!("log.dirs={}", dir.display())]);
    for default in ["listeners=PLAINTEXT://127.0.0.1:0", "http.listeners="] {
        let key = &default[..=default.find('=').unwrap()];
        if !overrides.iter().any(|o| o.starts_with(key)) {
            command.args(["--override", default]);
        }
    }
    command
}

/// Expects a failed start, and returns the only line on standard error.
fn startup_error(mut command: Command) -> String {
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = String::from_utf8(stderr).unwrap();
    assert!(!status.success(), "it started: {}", String::from_utf8_lossy(&stdout));
    assert_eq!(stdout, b"", "a failed start prints no ready line");
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 1, "{text}");
    assert!(lines[0].starts_with("millrace-broker: "), "{text}");
    lines[0].to_owned()
}

fn assert_fails(command: Command, words: &[&str]) {
    let line = startup_error(command);
    for word in words {
        assert!(line.contains(word), "{word:?} is not in {line:?}");
    }
}

/// A running broker and its `ready` line.
struct Broker {
    child: Child,
    line: String,
}

impl Broker {
    fn start(mut command: Command) -> Broker {
        let mut child = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        if line.is_empty() {
            let mut text = String::new();
            child.stderr.as_mut().unwrap().read_to_string(&mut text).unwrap();
            panic!("not ready: {text}");
        }
        Broker { child, line: line.trim_end().to_owned() }
    }

    fn stop(mut self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        let signalled = Instant::now();
        let status = loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                break status;
            }
            assert!(signalled.elapsed() < TIMEOUT, "the broker did not stop");
            std::thread::sleep(Duration::from_millis(5));
        };
        assert!(status.success(), "{status}");
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn bad_settings_are_named() {
    assert_fails(
        with(&["log.retention.hour=1"]),
        &["log.retention.hour", "--override", "did you mean log.retention.hours?"],
    );
    assert_fails(with(&["num.partitions=0"]), &["num.partitions=0", "at least 1"]);
    assert_fails(with(&["num.partitions=many"]), &["num.partitions=many", "not a 32-bit integer"]);
    assert_fails(with(&["node.id=1", "broker.id=2"]), &["node.id=1", "broker.id=2"]);
    assert_fails(with(&["listeners=SSL://localhost:9093"]), &["listener SSL", "ssl.keystore.location", "PEM"]);
    assert_fails(with(&["controller.quorum.voters=1@a:1,2@b:1"]), &["controller.listener.names", "CONTROLLER://:9093"]);
    assert_fails(with(&["process.roles=controller"]), &["process.roles=controller", "remove listener PLAINTEXT"]);
    assert_fails(with(&["log.cleanup.policy=tidy"]), &["log.cleanup.policy=tidy", "delete"]);
    assert_fails(
        with(&["authorizer.class.name=com.example.Mine"]),
        &["authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"],
    );
    assert_fails(
        with(&["super.users=User:admin;broker"]),
        &["super.users", "broker is not a principal", "User:broker"],
    );
    assert_fails(with(&["super.users=User:*"]), &["super.users", "every user"]);
    assert_fails(with(&["principal.builder.class=com.example.Mine"]), &["principal.builder.class", "remove it"]);
    assert_fails(
        with(&["sasl.oauthbearer.jwt.validator.class=Mine"]),
        &["sasl.oauthbearer.jwt.validator.class", "remove it"],
    );
    let mut command = program();
    command.env("KAFKA_NUM_PARTITIONS", "0");
    assert_fails(command, &["num.partitions=0", "environment variable KAFKA_NUM_PARTITIONS"]);
}

#[test]
fn bad_files_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.properties");
    let command = || {
        let mut command = program();
        command.arg(&file);
        command
    };
    assert_fails(command(), &["server.properties", "cannot be read"]);
    std::fs::write(&file, "node.id=1\nnum.partitions=-3\n").unwrap();
    assert_fails(command(), &["num.partitions=-3", "server.properties line 2", "at least 1"]);
}

#[test]
fn a_busy_port_is_found_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = busy.local_addr().unwrap().port();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    assert_fails(in_dir(&data, &[&listeners]), &["PLAINTEXT", &format!("127.0.0.1:{port}"), "in use", "listeners"]);
    assert!(!data.exists());
    let http = format!("http.listeners=127.0.0.1:{port}");
    assert_fails(in_dir(&data, &[&http]), &[&format!("127.0.0.1:{port}"), "in use", "http.listeners"]);
    assert!(!data.exists());
    assert_fails(
        in_dir(&data, &["listeners=PLAINTEXT://no-such-host.invalid:0"]),
        &["no-such-host.invalid", "listeners"],
    );
}

#[test]
fn sasl_plaintext_off_loopback_needs_an_opt_in() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let sasl = |address: &str, more: &[&str]| {
        let listeners = format!("listeners=SASL_PLAINTEXT://{address}:0");
        in_dir(&data, &[&[&*listeners, "sasl.enabled.mechanisms=SCRAM-SHA-512"], more].concat())
    };
    assert_fails(sasl("0.0.0.0", &[]), &["listener SASL_PLAINTEXT", "SASL_SSL", "allow.sasl.without.tls=true"]);
    assert!(!data.exists());
    Broker::start(sasl("127.0.0.1", &[])).stop();
    Broker::start(sasl("0.0.0.0", &["allow.sasl.without.tls=true"])).stop();
}

#[test]
fn foreign_directories_are_rejected_and_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let first = Broker::start(in_dir(&data, &[]));
    assert_fails(in_dir(&data, &[]), &["data", "another broker", "log.dirs"]);
    first.stop();
    assert_fails(in_dir(&data, &["node.id=2"]), &["belongs to node 1", "set node.id=1"]);
    let mut command = in_dir(&data, &[]);
    command.args(["--cluster-id", "5L6g3nShT-eMCtK--X86sw"]);
    assert_fails(command, &["belongs to cluster", "5L6g3nShT-eMCtK--X86sw", "log.dirs"]);
    let identity = data.join("millrace.properties");
    let text = std::fs::read_to_string(&identity).unwrap();
    std::fs::write(&identity, text.replace("version=1", "version=2")).unwrap();
    assert_fails(in_dir(&data, &[]), &["format 2", "newer version"]);
    std::fs::write(&identity, text).unwrap();
    Broker::start(in_dir(&data, &[])).stop();
}

#[test]
fn unusable_directories_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = dir.path().join("kafka");
    std::fs::create_dir(&kafka).unwrap();
    std::fs::write(kafka.join("meta.properties"), "version=1\n").unwrap();
    assert_fails(in_dir(&kafka, &[]), &["kafka", "Apache Kafka", "log.dirs"]);
    let file = dir.path().join("file");
    std::fs::write(&file, "").unwrap();
    assert_fails(in_dir(&file, &[]), &["file", "regular file", "log.dirs"]);
    assert_fails(in_dir(Path::new("/proc/millrace"), &[]), &["/proc/millrace", "log.dirs"]);
    let separate = format!("metadata.log.dir={}", file.display());
    assert_fails(in_dir(&dir.path().join("data"), &[&separate]), &["file", "regular file", "metadata.log.dir"]);
}

/// The files under `dir` with their contents, sorted.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    let mut open = vec![dir.to_owned()];
    while let Some(dir) = open.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
            } else {
                found.push((path.clone(), std::fs::read(path).unwrap()));
            }
        }
    }
    found.sort();
    found
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}

/// Under root, runs the binary as `nobody`, from a copy in `home` because the build directory may be private. Other
/// users run it as themselves.
fn as_nobody(home: &Path, data: &Path) -> Command {
    const NOBODY: u32 = 65534;
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace-broker"));
    if rustix::process::geteuid().is_root() {
        set_mode(home, 0o755);
        let copy = home.join("millrace-broker");
        // Copy in a child process. If this one did, a child forked by another test could inherit the open file, and
        // executing it would fail with ETXTBSY.
        let copied = Command::new("cp").arg(env!("CARGO_BIN_EXE_millrace-broker")).arg(&copy).status();
        assert!(copied.unwrap().success());
        set_mode(&copy, 0o755);
        command = Command::new(copy);
        command.uid(NOBODY).gid(NOBODY);
    }
    command.env_clear().current_dir(home).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.args(["--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "http.listeners="]);
    command.args(["--override", &format!("log.dirs={}", data.display())]);
    command
}

#[test]
fn an_unwritable_directory_is_rejected_and_unchanged() {
    let home = tempfile::tempdir().unwrap();
    let remedy = ["Permission denied", "write permission", "log.dirs"];
    let assert_denied = |data: &Path| {
        let line = startup_error(as_nobody(home.path(), data));
        assert!(line.contains(&data.display().to_string()), "{line}");
        for word in remedy.iter() {
            assert!(line.contains(word), "{word:?} is not in {line:?}");
        }
    };
    let (empty, used) = (home.path().join("empty"), home.path().join("used"));
    Broker::start(in_dir(&used, &[])).stop();
    std::fs::create_dir(&empty).unwrap();
    let before = contents(&used);
    set_mode(&empty, 0o555);
    set_mode(&used, 0o555);
    // Under root the file is already unwritable for `nobody`; this mode makes it so for an ordinary owner.
    set_mode(&used.join(".lock"), 0o444);
    assert_denied(&empty);
    assert_denied(&empty.join("below"));
    assert_denied(&used);
    assert_eq!(contents(&used), before);
    assert_eq!(contents(&empty), []);
    set_mode(&used.join(".lock"), 0o644);
    set_mode(&empty, 0o755);
    set_mode(&used, 0o755);
    Broker::start(in_dir(&used, &[])).stop();
}

#[test]
fn it_prints_its_address_and_keeps_its_cluster_id_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let broker = Broker::start(in_dir(&data, &[]));
    let line = broker.line.clone();
    assert!(line.starts_with("millrace-broker "), "{line}");
    let address = line.split("ready: ").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
    assert!(!address.ends_with(":0"), "{line}");
    std::net::TcpStream::connect(address).unwrap();
    assert!(line.contains(&format!("data {}", data.display())), "{line}");
    let cluster = line.split("(cluster ").nth(1).and_then(|rest| rest.split(',').next()).unwrap().to_owned();
    broker.stop();
    let again = Broker::start(in_dir(&data, &[]));
    assert!(again.line.contains(&cluster), "{}", again.line);
    again.stop();
}

#[test]
fn version_help_and_print_config_work() {
    let stdout_of = |args: &[&str]| {
        let output = program().args(args).output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(stdout_of(&["--version"]).starts_with("millrace-broker 0."));
    assert!(stdout_of(&["--help"]).contains("--override <KEY=VALUE>"));
    let printed =
        stdout_of(&["--print-config", "--override", "num.partitions=4", "--override", "ssl.key.password=hunter2"]);
    assert!(printed.contains("num.partitions=4    # --override"));
    assert!(printed.contains("ssl.key.password=[hidden]"));
    assert!(!printed.contains("hunter2"));
}
