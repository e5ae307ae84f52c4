//! Runs broker-only and controller-only processes as a cluster: waiting, fencing, rejected registrations and shutdown.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use millrace_client::{ClientConfig, Connection};
use millrace_wire::messages::{DescribeClusterRequest, MetadataRequest};
use socket2::{Domain, Socket, Type};

/// Generous, for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A session that outlasts every wait in these tests.
const LONG_SESSION: &str = "broker.session.timeout.ms=3600000";

/// Ports reserved until dropped, by sockets that are bound but not listening.
struct Ports<const N: usize> {
    numbers: [u16; N],
    _sockets: [Socket; N],
}

impl<const N: usize> Ports<N> {
    fn reserve() -> Ports<N> {
        let sockets = [(); N].map(|()| {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
            // As on the listeners. Two such sockets may share a port until one of them listens.
            socket.set_reuse_address(true).unwrap();
            socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
            socket
        });
        let port = |socket: &Socket| socket.local_addr().unwrap().as_socket().unwrap().port();
        Ports { numbers: sockets.each_ref().map(port), _sockets: sockets }
    }
}

struct Node {
    child: Child,
    out: std::path::PathBuf,
}

impl Node {
    fn spawn(dir: &Path, name: &str, overrides: &[String]) -> Node {
        let out = dir.join(format!("{name}.log"));
        let log = std::fs::File::create(&out).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace-broker"));
        command.env_clear().stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let data = format!("log.dirs={}", dir.join(name).display());
        for each in ["http.listeners=", &data].into_iter().chain(overrides.iter().map(String::as_str)) {
            command.args(["--override", each]);
        }
        Node { child: command.spawn().unwrap(), out }
    }

    fn logged(&self, what: &str) -> bool {
        let log = BufReader::new(std::fs::File::open(&self.out).unwrap());
        log.lines().any(|line| line.is_ok_and(|line| line.contains(what)))
    }

    fn wait_for(&mut self, what: &str) {
        let since = Instant::now();
        while !self.logged(what) {
            assert!(since.elapsed() < TIMEOUT, "{what:?} is not in\n{}", self.log());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.out).unwrap()
    }

    fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal).unwrap();
    }

    /// Waits for the process to exit and returns whether it succeeded.
    fn wait_for_exit(&mut self) -> bool {
        let since = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.success();
            }
            assert!(since.elapsed() < TIMEOUT, "the process did not exit:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn stop(&mut self) {
        self.signal(rustix::process::Signal::TERM);
        assert!(self.wait_for_exit(), "{}", self.log());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process may have exited already.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

fn lines(list: &[&str]) -> Vec<String> {
    list.iter().map(|line| (*line).to_owned()).collect()
}

fn broker(id: i32, port: u16, controller: u16) -> Vec<String> {
    let mut all = lines(&["process.roles=broker", "controller.listener.names=CONTROLLER"]);
    all.push(format!("node.id={id}"));
    all.push(format!("listeners=PLAINTEXT://127.0.0.1:{port}"));
    all.push(format!("controller.quorum.bootstrap.servers=127.0.0.1:{controller}"));
    all
}

fn controller(id: i32, port: u16) -> Vec<String> {
    let mut all = lines(&["process.roles=controller", "controller.listener.names=CONTROLLER"]);
    all.push(format!("node.id={id}"));
    all.push(format!("listeners=CONTROLLER://127.0.0.1:{port}"));
    all.push(format!("controller.quorum.voters={id}@127.0.0.1:{port}"));
    all
}

#[test]
fn a_broker_logs_that_it_waits_for_its_controllers() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports::reserve();
    let [port, other, control] = ports.numbers;
    let mut waiting = Node::spawn(dir.path(), "b1", &broker(1, port, control));
    waiting.wait_for(&format!("waiting for a controller: 127.0.0.1:{control}"));
    assert!(!waiting.logged("ready"), "{}", waiting.log());
    // SIGTERM must interrupt the wait: the registration timeout outlasts the test.
    let limit = lines(&["initial.broker.registration.timeout.ms=3600000"]);
    let mut interrupted = Node::spawn(dir.path(), "b2", &[broker(2, other, control), limit].concat());
    interrupted.wait_for("waiting for a controller");
    interrupted.stop();
    // Start the controller only now.
    let mut controller = Node::spawn(dir.path(), "c", &controller(9, control));
    controller.wait_for("ready");
    waiting.wait_for("ready: 127.0.0.1");
    let mut second = Node::spawn(dir.path(), "b2", &broker(2, other, control));
    second.wait_for("2 brokers");
    waiting.stop();
    second.stop();
    controller.stop();
}

#[test]
fn a_broker_exits_after_the_registration_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports::reserve();
    let [port, control] = ports.numbers;
    let limit = lines(&["initial.broker.registration.timeout.ms=700"]);
    let started = Instant::now();
    let mut node = Node::spawn(dir.path(), "b", &[broker(1, port, control), limit].concat());
    assert!(!node.wait_for_exit() && started.elapsed() >= Duration::from_millis(700), "{}", node.log());
    assert!(node.logged("not registered within 700 ms"), "{}", node.log());
    assert!(node.logged("initial.broker.registration.timeout.ms"), "{}", node.log());
}

#[test]
fn a_killed_broker_is_fenced_and_rejoins_without_a_session_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports::reserve();
    let [one, two, three, control] = ports.numbers;
    let long_session = [controller(9, control), lines(&[LONG_SESSION])].concat();
    let mut controller = Node::spawn(dir.path(), "c", &long_session);
    let mut first = Node::spawn(dir.path(), "b1", &broker(1, one, control));
    let mut second = Node::spawn(dir.path(), "b2", &broker(2, two, control));
    first.wait_for("ready: 127.0.0.1");
    second.wait_for("ready: 127.0.0.1");
    second.signal(rustix::process::Signal::KILL);
    // Neither fencing nor the new registration waits for the session to expire.
    controller.wait_for("the broker is fenced broker=2");
    assert!(controller.logged("its connection broke"), "{}", controller.log());
    let mut second = Node::spawn(dir.path(), "b2", &broker(2, two, control));
    second.wait_for("2 brokers");
    // Brokers reconnect to a restarted controller. A paused broker shows when the initial sessions have expired.
    let mut paused = Node::spawn(dir.path(), "b3", &broker(3, three, control));
    paused.wait_for("ready: 127.0.0.1");
    controller.stop();
    paused.signal(rustix::process::Signal::STOP);
    let short_session = [self::controller(9, control), lines(&["broker.session.timeout.ms=9000"])].concat();
    let mut controller = Node::spawn(dir.path(), "c", &short_session);
    controller.wait_for("the broker is fenced broker=3");
    assert!(controller.logged("its session expired"), "{}", controller.log());
    assert_eq!(controller.log().matches("is fenced").count(), 1, "{}", controller.log());
    first.stop();
    second.stop();
    assert!(first.logged("controlled shutdown finished"), "{}", first.log());
}

/// librdkafka may never connect again after a Metadata response without brokers.
#[tokio::test]
async fn a_broker_lists_itself_while_all_brokers_are_fenced() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports::reserve();
    let [port, control] = ports.numbers;
    let short_session = [controller(9, control), lines(&["broker.session.timeout.ms=3000"])].concat();
    let rare_heartbeats =
        [broker(1, port, control), lines(&[LONG_SESSION, "broker.heartbeat.interval.ms=600000"])].concat();
    let mut controller = Node::spawn(dir.path(), "c", &short_session);
    let mut fenced = Node::spawn(dir.path(), "b1", &rare_heartbeats);
    fenced.wait_for("ready: 127.0.0.1");
    controller.wait_for("the broker is fenced broker=1");

    let address = format!("127.0.0.1:{port}");
    let connection = Connection::open(&address, &ClientConfig::new(&address).into()).await.unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while !connection.send(&DescribeClusterRequest::default()).await.unwrap().brokers.is_empty() {
        assert!(Instant::now() < deadline, "the broker did not learn that it is fenced");
    }

    let metadata = connection.send(&MetadataRequest::default()).await.unwrap();
    let listed: Vec<_> = metadata.brokers.iter().map(|broker| (broker.node_id.0, broker.port)).collect();
    assert_eq!(listed, [(1, i32::from(port))]);
}

#[test]
fn duplicate_ids_and_foreign_brokers_are_rejected_with_a_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let ports = Ports::reserve();
    let [one, two, three, own_port, other_port] = ports.numbers;
    let mut own_cluster = Node::spawn(dir.path(), "c1", &[controller(9, own_port), lines(&[LONG_SESSION])].concat());
    let mut other_cluster = Node::spawn(dir.path(), "c2", &controller(9, other_port));
    own_cluster.wait_for("ready");
    other_cluster.wait_for("ready");
    let mut first = Node::spawn(dir.path(), "b1", &broker(1, one, own_port));
    first.wait_for("ready: 127.0.0.1");
    let mut duplicate = Node::spawn(dir.path(), "other", &broker(1, two, own_port));
    assert!(!duplicate.wait_for_exit());
    assert!(
        duplicate.logged("Another broker with id 1 is alive. Stop the other broker, or give this one"),
        "{}",
        duplicate.log()
    );
    first.stop();
    let mut moved = Node::spawn(dir.path(), "b1", &broker(1, three, other_port));
    assert!(!moved.wait_for_exit());
    assert!(moved.logged("controller.quorum.bootstrap.servers"), "{}", moved.log());
}
