//! Controllers with one runtime each, so that a test can kill one like a process: its connections break, its port
//! refuses connections, and its unsynced writes are lost.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use millrace_kv::{Kv, KvBatch, MemoryKv, StoreError};
use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::{Command, ConfigResource, Reply, ResourceKind, VoterAddress};
use parking_lot::RwLock;
use socket2::{Domain, Socket, Type};
use tokio::runtime::{Builder, Runtime};

use crate::{Controller, ControllerOptions, StartError};

/// Much longer than an election takes.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// One process's access to its store, which a test can disconnect or slow down.
struct Disk {
    kv: MemoryKv,
    disconnected: RwLock<bool>,
    delay_ms: Arc<AtomicU64>,
}

impl Kv for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.kv.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        self.kv.scan(from, to, visit)
    }

    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
        if durable {
            std::thread::sleep(Duration::from_millis(self.delay_ms.load(Ordering::Relaxed)));
        }
        let disconnected = self.disconnected.read();
        if *disconnected { Err(StoreError::Closed) } else { self.kv.write(batch, durable) }
    }
}

struct Running {
    runtime: Runtime,
    disk: Arc<Disk>,
    controller: Arc<Controller>,
}

/// A controller's host, whose store and address survive restarts.
pub struct Process {
    pub options: ControllerOptions,
    pub port: Port,
    pub kv: MemoryKv,
    /// Extra latency of each sync.
    pub delay_ms: Arc<AtomicU64>,
    running: Option<Running>,
}

/// A port that stays reserved while any clone lives, even when its process is down: the socket is bound but does not
/// listen.
#[derive(Clone)]
pub struct Port {
    pub number: u16,
    _socket: Arc<Socket>,
}

impl Port {
    fn reserve() -> Port {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        // Listeners set this too; two such sockets may share a port until one of them listens.
        socket.set_reuse_address(true).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        let number = socket.local_addr().unwrap().as_socket().unwrap().port();
        Port { number, _socket: Arc::new(socket) }
    }
}

pub fn ports(count: usize) -> Vec<Port> {
    (0..count).map(|_| Port::reserve()).collect()
}

/// Processes that are all configured as static voters.
pub fn machines(count: usize) -> Vec<Process> {
    let ports = ports(count);
    let voters: Vec<VoterAddress> = (1..)
        .zip(&ports)
        .map(|(node_id, port)| VoterAddress { node_id, host: "127.0.0.1".into(), port: port.number })
        .collect();
    let options = |id| ControllerOptions { voters: voters.clone(), ..ControllerOptions::new(id, "memory") };
    (1..).zip(ports).map(|(id, port)| Process::new(options(id), port)).collect()
}

impl Process {
    pub fn new(options: ControllerOptions, port: Port) -> Process {
        Process { options, port, kv: MemoryKv::new(), delay_ms: Arc::default(), running: None }
    }

    pub fn id(&self) -> i32 {
        self.options.node_id
    }

    /// Starts the controller in the background; `Launched::started` receives the result.
    pub fn launch(&self) -> Launched {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        // A killed process may still hold the port.
        let listener = wait_for("the port", || TcpListener::bind(("127.0.0.1", self.port.number)).ok());
        let disk =
            Arc::new(Disk { kv: self.kv.clone(), disconnected: RwLock::new(false), delay_ms: self.delay_ms.clone() });
        let options = ControllerOptions { listener: Some(Arc::new(listener)), ..self.options.clone() };
        let (ready, started) = std::sync::mpsc::channel();
        let kv = disk.clone();
        runtime.spawn(async move {
            drop(ready.send(Controller::start_on(kv, options, 500).await));
        });
        Launched { runtime, disk, started }
    }

    /// Starts the controller and returns its expected startup error.
    pub fn start_error(&self) -> StartError {
        let launched = self.launch();
        let error = launched.started.recv_timeout(TIMEOUT).expect("it is still starting").err().expect("it started");
        launched.abandon();
        error
    }

    pub fn await_ready(&mut self, launched: Launched) {
        let Launched { runtime, disk, started } = launched;
        let controller = Arc::new(started.recv_timeout(TIMEOUT).expect("it does not start").unwrap());
        self.running = Some(Running { runtime, disk, controller });
    }

    pub fn start(&mut self) {
        let launched = self.launch();
        self.await_ready(launched);
    }

    /// Simulates `kill -9` together with a power failure.
    pub fn kill(&mut self) {
        let Running { runtime, disk, controller } = self.running.take().unwrap();
        *disk.disconnected.write() = true;
        self.kv.crash();
        runtime.shutdown_background();
        drop(controller);
    }

    pub fn controller(&self) -> &Arc<Controller> {
        &self.running.as_ref().unwrap().controller
    }

    pub fn runs(&self) -> bool {
        self.running.is_some()
    }

    /// Runs a future on this process's runtime.
    pub fn run<T>(&self, what: impl Future<Output = T>) -> T {
        self.running.as_ref().unwrap().runtime.block_on(what)
    }

    pub fn spawn(&self, what: impl Future<Output = ()> + Send + 'static) {
        self.running.as_ref().unwrap().runtime.spawn(what);
    }
}

/// A process that is not ready yet.
pub struct Launched {
    runtime: Runtime,
    disk: Arc<Disk>,
    pub started: std::sync::mpsc::Receiver<Result<Controller, StartError>>,
}

impl Launched {
    pub fn abandon(self) {
        *self.disk.disconnected.write() = true;
        self.runtime.shutdown_background();
    }
}

pub fn start_all(processes: &mut [Process]) {
    let launched: Vec<Launched> = processes.iter().map(Process::launch).collect();
    processes.iter_mut().zip(launched).for_each(|(process, launched)| process.await_ready(launched));
}

/// The index of the leader that a majority of the running processes agrees on.
pub fn leader(processes: &[Process]) -> Option<usize> {
    let mut votes: BTreeMap<i32, usize> = BTreeMap::new();
    let running: Vec<&Process> = processes.iter().filter(|p| p.runs()).collect();
    for process in &running {
        if let Some(leader) = process.controller().quorum().leader {
            *votes.entry(leader).or_default() += 1;
        }
    }
    let (id, _) = votes.into_iter().find(|(_, count)| count * 2 > running.len())?;
    processes.iter().position(|p| p.id() == id && p.runs() && p.controller().is_active())
}

pub fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = check() {
            return found;
        }
        assert!(Instant::now() < deadline, "{what} did not happen");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Writes a group config as a marker, which needs no registered broker.
pub async fn write_marker(controller: &Controller, name: &str) -> bool {
    let change = ConfigChange {
        resource: ConfigResource::new(ResourceKind::Group, name),
        ops: vec![ConfigOp {
            key: "consumer.session.timeout.ms".into(),
            op: ConfigOpKind::Set,
            value: Some("1000".into()),
        }],
        replace: false,
    };
    let reply = controller.submit(Command::AlterConfigs { changes: vec![change], validate_only: false }).await;
    matches!(reply, Ok(Reply::AlterConfigs(results)) if results[0].1.is_ok())
}

pub fn has_marker(process: &Process, name: &str) -> bool {
    let images = process.controller().images();
    let image = images.borrow();
    image.config(&ConfigResource::new(ResourceKind::Group, name)).is_some()
}
