//! Broken and malicious clients. The broker must stay up under a memory limit, keep its memory flat, serve other
//! clients, and keep corrupt bytes out of the log.

mod authentication;
mod bombs;
mod bystander;
mod connections;
mod frames;
mod handshakes;
mod secured;

use millrace_tests::harness::{Broker, Peer, Spec, proc, require};
use millrace_tests::raw::Conn;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The broker's address space limit, far below the sizes that the hostile input declares.
const ADDRESS_SPACE: u64 = 3 << 30;
/// Resident memory that hostile input may add.
const GROWTH: u64 = 160 << 20;

/// A topic config. The records have old timestamps, so retention would delete them after 30 s.
const NO_RETENTION: (&str, &str) = ("retention.ms", "-1");
/// Sockets of a test process.
const OPEN_FILES: u64 = 18_000;

fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_none_or(|now| now >= OPEN_FILES) {
        return;
    }
    require::that(
        maximum.is_none_or(|max_bytes| max_bytes >= OPEN_FILES),
        &format!("a hard limit of {OPEN_FILES} open files"),
    );
    setrlimit(Resource::Nofile, Rlimit { current: Some(OPEN_FILES), maximum }).unwrap();
}

/// A broker limited to [`ADDRESS_SPACE`].
fn limited_broker() -> Broker {
    limited(Spec::new(Peer::Millrace).unwrap())
}

fn limited(spec: Spec) -> Broker {
    raise_open_files();
    let limit = format!("--as={ADDRESS_SPACE}");
    Broker::start(&spec.wrap(["prlimit".to_owned(), limit])).unwrap()
}

/// Runs `attack` while another client uses the broker, then checks liveness, memory and the log.
fn survives(broker: Broker, attack: impl FnOnce(&Broker)) {
    let conn = Conn::open(broker.port()).unwrap();
    survives_with(broker, conn, attack);
}

/// Like [`survives`], with a given connection for the other client.
fn survives_with(mut broker: Broker, conn: Conn, attack: impl FnOnce(&Broker)) {
    let bystander = bystander::Bystander::start(conn);
    let before = proc::rss_bytes(broker.pid()).unwrap();
    attack(&broker);
    let peak = proc::peak_rss_bytes(broker.pid()).unwrap();
    bystander.finish();
    assert!(broker.is_running(), "the broker exited\n{}", broker.log_text());
    assert!(peak < before + GROWTH, "resident memory rose from {before} to {peak} bytes");
    broker.stop().unwrap();
}
