//! Health endpoints and logs while a node starts, runs and stops.

use std::io::Read;
use std::net::TcpStream;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port, http_get, metrics, proc};
use millrace_tests::raw::{Conn, FetchPart};
use rustix::process::Signal;

use super::{TIMEOUT, produce, start, value};
use crate::command::conventions::Cli;

const REQUESTS: usize = 200;

#[test]
fn readiness_follows_the_broker_lifecycle() {
    let http = free_port().unwrap();
    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("broker.heartbeat.interval.ms", "200")
        .set("broker.session.timeout.ms", "2000")
        .set_on(1, "http.listeners", &format!("127.0.0.1:{http}"));
    let mut cluster = plan.prepare().unwrap();
    let controller = *cluster.ids().iter().max().unwrap();
    let response = |path: &str| http_get(http, path, "*/*").map_or(0, |(status, _)| status);
    let wait = |path: &str, status: u16| {
        proc::wait_for(&format!("{status} from {path}"), TIMEOUT, || Ok((response(path) == status).then_some(())))
            .unwrap();
    };
    cluster.spawn(1).unwrap();
    wait("/livez", 200);
    assert_eq!(response("/readyz"), 503, "the broker has no metadata yet");
    cluster.spawn(controller).unwrap();
    wait("/readyz", 200);
    cluster.start_node(2).unwrap();
    cluster.create_topic("t", 6, 2, &[]).unwrap();
    // Brokers keep serving without controllers, so readiness probes must not take them all out of service.
    cluster.pause(controller).unwrap();
    let is_alone =
        |cluster: &mut Cluster| Ok(cluster.log_text(1).contains("no response from an active controller").then_some(()));
    cluster.wait("silence of the controllers", TIMEOUT, is_alone).unwrap();
    assert_eq!((response("/readyz"), response("/startedz")), (200, 200));
    cluster.resume(controller).unwrap();
    // Controlled shutdown waits for a silent controller only after a recent heartbeat, and if another broker is live.
    cluster.restart(1).unwrap();
    cluster.wait_in_sync("t", TIMEOUT).unwrap();
    wait("/readyz", 200);
    cluster.pause(controller).unwrap();
    proc::signal(cluster.pid(1).unwrap(), Signal::TERM).unwrap();
    wait("/readyz", 503);
    assert_eq!((response("/livez"), response("/startedz")), (200, 503));
    assert_eq!(http_get(http, "/readyz", "*/*").unwrap().1, "not ready: shutting down\n");
    cluster.resume(controller).unwrap();
}

#[test]
fn json_logs_parse_and_have_no_line_per_request() {
    let (broker, http) = start(&[("logging.format", "json")]);
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    produce(&mut conn, "t", 0, 1, 0);
    let before = broker.log_text();
    for _ in 0..REQUESTS {
        produce(&mut conn, "t", 0, 1, 0);
        conn.fetch(&FetchPart { topic: "t", partition: 0, offset: 0, max_bytes: 1 << 20 }, 0).unwrap();
    }
    let after = broker.log_text();
    let more = after.lines().count() - before.lines().count();
    assert!(more < 5, "{more} lines for {} requests", 2 * REQUESTS);
    for line in after.lines() {
        let response: serde_json::Value = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        assert!(["timestamp", "level", "target"].iter().all(|field| response[field].is_string()), "{line}");
    }
    for (page, part) in [
        ("/debug/heap", "in use by the program"),
        ("/debug/tasks", "tasks: "),
        ("/debug/services", "Firehose: Off"),
        ("/debug/services", "console: Running"),
    ] {
        let (status, text) = http_get(http, page, "*/*").unwrap();
        assert!(status == 200 && text.contains(part), "{page}: {status} {text}");
    }
    broker.stop().unwrap();
}

#[test]
fn http_connections_are_limited_per_address() {
    const PER_ADDRESS: usize = 16;
    let (broker, http) = start(&[]);
    let silent: Vec<TcpStream> = (0..PER_ADDRESS).map(|_| TcpStream::connect(("127.0.0.1", http)).unwrap()).collect();
    // The next connection is closed, and Kafka clients are unaffected.
    let mut more = TcpStream::connect(("127.0.0.1", http)).unwrap();
    more.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(more.read(&mut [0]).unwrap_or(0), 0);
    Conn::open(broker.port()).unwrap().create_and_wait("t", 1, &[]).unwrap();
    drop(silent);
    let responses = || Ok(http_get(http, "/livez", "*/*").is_ok_and(|(status, _)| status == 200).then_some(()));
    proc::wait_for("a response", TIMEOUT, responses).unwrap();
    broker.stop().unwrap();
}

/// Kills two of three nodes, and checks the third's metrics and the commands that ask it.
fn a_lone_controller_reports_no_active_one(was_active: bool) {
    let ports = [0; 3].map(|_| free_port().unwrap());
    let mut plan = Plan::combined(Peer::Millrace, 3);
    let ids = plan.prepare().unwrap().ids();
    for (id, port) in ids.iter().zip(ports) {
        plan = plan.set_on(*id, "http.listeners", &format!("127.0.0.1:{port}"));
    }
    let mut cluster = Cluster::start(&plan).unwrap();
    let gauge = |port: u16, name: &str| metrics(port).ok().and_then(|page| value(&page, name));
    let leads = |port: u16| gauge(port, "millrace_active_controllers") == Some(1.0);
    let active = proc::wait_for("a controller", TIMEOUT, || Ok(ports.iter().position(|port| leads(*port)))).unwrap();
    let survivor = if was_active { active } else { (active + 1) % 3 };
    let (id, port) = (ids[survivor], ports[survivor]);
    // The active controller dies last, so that no other is elected.
    let mut others: Vec<i32> = ids.iter().copied().filter(|other| *other != id).collect();
    others.sort_by_key(|other| *other == ids[active]);
    for id in others.iter() {
        cluster.kill9(*id).unwrap();
    }

    let is_lost = || Ok((!leads(port) && gauge(port, "millrace_quorum_leader") == Some(-1.0)).then_some(()));
    proc::wait_for("the quorum's loss", TIMEOUT, is_lost).unwrap();
    let home = tempfile::tempdir().unwrap();
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.spec(id).addr())] };
    for (args, expected) in [("cluster controllers", 1), ("cluster status", 6), ("doctor", 6)] {
        let (code, out, err) = cli.run(args);
        let output = out + &err;
        assert!(code == expected && output.contains("no active controller"), "{args}: {code} {output}");
    }
    if was_active {
        let warned = |cluster: &mut Cluster| {
            Ok(cluster.log_text(id).contains("lost contact with the quorum majority").then_some(()))
        };
        cluster.wait("a warning", TIMEOUT, warned).unwrap();
    }

    cluster.start_node(others[0]).unwrap();
    let active = proc::wait_for("a controller", TIMEOUT, || Ok(ports.iter().position(|port| leads(*port)))).unwrap();
    let is_known = || Ok((gauge(port, "millrace_quorum_leader") == Some(f64::from(ids[active]))).then_some(()));
    proc::wait_for("the new controller's id", TIMEOUT, is_known).unwrap();
}

#[test]
fn a_controller_without_a_quorum_is_not_reported_as_active() {
    a_lone_controller_reports_no_active_one(true);
}

#[test]
fn a_dead_controller_is_not_reported_as_active() {
    a_lone_controller_reports_no_active_one(false);
}
