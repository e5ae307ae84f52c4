//! Large numbers of slow, idle or abandoned connections.

use std::process::Command;
use std::time::{Duration, Instant};

use millrace_tests::harness::{Broker, Peer, Spec, proc, program};
use millrace_tests::raw::calls::{FETCH_VERSION, fetch_body};
use millrace_tests::raw::{Batch, Conn, FetchPart, ProducePart, fill, frame, key, sample_batch};

use crate::hostile::secured::{Secure, api_versions, assert_serving, secure, secured_spec};
use crate::hostile::{NO_RETENTION, limited, limited_broker, survives, survives_with};

#[test]
fn slow_senders() {
    const CONNECTIONS: usize = 200;
    const LASTS: Duration = Duration::from_secs(8);
    const TICK: Duration = Duration::from_millis(200);
    survives(limited_broker(), |broker| {
        let request = frame(key::METADATA, 1, 1, &0i32.to_be_bytes());
        let mut conns: Vec<Conn> = (0..CONNECTIONS).map(|_| Conn::open(broker.port()).unwrap()).collect();
        let start = Instant::now();
        // Send one byte at a time on each connection, then complete the request.
        let mut sent = 0;
        while start.elapsed() < LASTS && sent < request.len() - 1 {
            for conn in &mut conns {
                conn.send_bytes(&request[sent..=sent]).unwrap();
            }
            sent += 1;
            std::thread::sleep(TICK.min(LASTS.saturating_sub(start.elapsed())));
        }
        for conn in &mut conns {
            conn.send_bytes(&request[sent..]).unwrap();
            assert_eq!(conn.receive().unwrap().0, 1, "a slow request must get a response");
        }
    });
}

#[test]
fn idle_connections_are_closed() {
    const CONNECTIONS: usize = 1_000;
    let spec = Spec::new(Peer::Millrace).unwrap().set("connections.max.idle.ms", "5000");
    survives(limited(spec), |broker| {
        let files = proc::open_files(broker.pid()).unwrap();
        let held: Vec<Conn> = (0..CONNECTIONS).map(|_| Conn::open(broker.port()).unwrap()).collect();
        // Half of them disconnect in the middle of a request.
        for mut conn in held.into_iter().step_by(2) {
            conn.send_bytes(&[0, 0, 1, 0, 0, 3]).unwrap();
        }
        let back = || Ok((proc::open_files(broker.pid())? <= files + 5).then_some(()));
        proc::wait_for("the broker to close idle connections", Duration::from_secs(30), back).unwrap();
    });
}

#[test]
fn stalled_consumers_do_not_block_others() {
    const READERS: usize = 100;
    const BATCHES: usize = 100;
    const MAX_BYTES: i32 = 50_000_000;
    survives(limited_broker(), |broker| {
        let mut conn = Conn::open(broker.port()).unwrap();
        conn.create_and_wait("slow", 1, &[("max.message.bytes", "10000000"), NO_RETENTION]).unwrap();
        let mut value = vec![0; 1 << 20];
        fill(&mut value, 1);
        let batch = Batch::of_values([value.as_slice()], 1_700_000_000_000).encode();
        for _ in 0..BATCHES {
            let part = ProducePart { topic: "slow", partition: 0, batch: &batch };
            assert_eq!(conn.produce(&part, -1).unwrap().error, 0);
        }
        let part = FetchPart { topic: "slow", partition: 0, offset: 0, max_bytes: MAX_BYTES };
        let mut readers: Vec<Conn> = (0..READERS).map(|_| Conn::open(broker.port()).unwrap()).collect();
        for reader in &mut readers {
            reader.send(key::FETCH, FETCH_VERSION, &fetch_body(&part, 1000, 1)).unwrap();
        }
        // A consumer that does read gets the whole log.
        let end = BATCHES as i64;
        for offset in 0..end {
            let part = FetchPart { offset, max_bytes: 2_000_000, ..part };
            let read = conn.fetch(&part, 1000).unwrap();
            assert_eq!((read.error, read.high_watermark), (0, end));
        }
    });
}

/// The response memory does not count what the kernel has accepted.
#[test]
fn a_stalled_consumer_holds_little_kernel_memory() -> anyhow::Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    let mut conn = Conn::open(broker.port())?;
    conn.create_and_wait("slow", 1, &[])?;
    let batch = sample_batch(512 << 10, 1024);
    for _ in 0..16 {
        assert_eq!(conn.produce(&ProducePart { topic: "slow", partition: 0, batch: &batch }, -1)?.error, 0);
    }

    let part = FetchPart { topic: "slow", partition: 0, offset: 0, max_bytes: 8 << 20 };
    conn.send(key::FETCH, FETCH_VERSION, &fetch_body(&part, 0, 1))?;
    let client = format!(":{:04X}", conn.stream().local_addr()?.port());
    let mut last = 0;
    let queued = proc::wait_for("the send queue to stop growing", Duration::from_secs(60), || {
        let sockets = std::fs::read_to_string("/proc/net/tcp")?;
        let mut rows = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let Some(row) = rows.find(|row| row[2].ends_with(&client) && row[3] == "01") else { return Ok(None) };

        let queued = u64::from_str_radix(&row[4][..8], 16)?;
        Ok((queued > 0 && std::mem::replace(&mut last, queued) == queued).then_some(queued))
    })?;
    assert!(queued < 192 << 10, "{queued}");
    Ok(())
}

/// The journal rejects writes if it cannot open a file, so connections must not use up all file descriptors.
#[test]
fn connections_leave_file_descriptors_for_storage() {
    const FILES: usize = 700;
    const CONNECTIONS: usize = 900;
    const BATCHES: usize = 200;
    let limit = format!("--nofile={FILES}:{FILES}");
    let spec = Spec::new(Peer::Millrace).unwrap().set("socket.listen.backlog.size", "1000").wrap(["prlimit", &limit]);
    survives(limited(spec), |broker| {
        let mut conn = Conn::open(broker.port()).unwrap();
        let idle: Vec<Conn> = (0..CONNECTIONS).map(|_| Conn::open(broker.port()).unwrap()).collect();
        let crowded = || Ok(broker.log_text().contains("connection limit reached").then_some(()));
        proc::wait_for("the connection limit", Duration::from_secs(20), crowded).unwrap();
        conn.create_and_wait("busy", 1, &[("max.message.bytes", "10000000"), NO_RETENTION]).unwrap();
        let mut value = vec![0; 1 << 20];
        fill(&mut value, 1);
        let batch = Batch::of_values([value.as_slice()], 1_700_000_000_000).encode();
        for _ in 0..BATCHES {
            let part = ProducePart { topic: "busy", partition: 0, batch: &batch };
            assert_eq!(conn.produce(&part, -1).unwrap().error, 0);
        }
        drop(idle);
        assert_eq!(Conn::open(broker.port()).unwrap().broker_count().unwrap(), 1);
    });
}

#[test]
fn a_cluster_wide_connection_limit_applies_after_a_restart() {
    const MAX_CONNECTIONS: usize = 5;
    let spec = Spec::new(Peer::Millrace).unwrap();
    let broker = Broker::start(&spec).unwrap();
    let set = ["config", "set", "cluster", &format!("max.connections.per.ip={MAX_CONNECTIONS}")].map(str::to_owned);
    let address = format!("127.0.0.1:{}", broker.port());
    let done = Command::new(program("millrace")).args(["-b", &address]).args(set).output().unwrap();
    assert!(done.status.success(), "{done:?}");
    broker.stop().unwrap();
    let broker = Broker::start(&spec).unwrap();
    let responds = |conn: &mut Conn| conn.broker_count().is_ok();
    let mut conns: Vec<Conn> = (0..MAX_CONNECTIONS + 3).filter_map(|_| Conn::open(broker.port()).ok()).collect();
    let served = conns.iter_mut().map(responds).filter(|served| *served).count();
    assert!((1..=MAX_CONNECTIONS).contains(&served), "{served} connections at the same time, of {MAX_CONNECTIONS}");
}

mod full {
    use super::*;

    #[test]
    fn five_thousand_connections() {
        const CONNECTIONS: usize = 5_000;
        const BYTES_EACH: u64 = 20 << 10;
        survives(limited_broker(), |broker| {
            let before = proc::rss_bytes(broker.pid()).unwrap();
            let mut conns: Vec<Conn> = (0..CONNECTIONS).map(|_| Conn::open(broker.port()).unwrap()).collect();
            for conn in &mut conns {
                conn.call(key::API_VERSIONS, 0, &[]).unwrap();
            }
            let each = proc::rss_bytes(broker.pid()).unwrap().saturating_sub(before) / CONNECTIONS as u64;
            assert!(each <= BYTES_EACH, "{each} bytes of resident memory per idle connection");
            for conn in conns.iter_mut().step_by(97) {
                assert_eq!(conn.broker_count().unwrap(), 1);
            }
        });
    }

    /// Some clients send nothing, some stop just before the end of their first request, and some complete a TLS
    /// handshake first.
    #[test]
    fn ten_thousand_unauthenticated_connections() {
        const EACH_KIND: [usize; 3] = [8_000, 1_000, 1_000];
        /// Resident memory allowed per connection. Unfinished requests cost the most, up to 16 KiB.
        const BYTES_EACH: u64 = 20 << 10;
        /// Resident memory that may remain after all are closed.
        const RETAINED: u64 = 16 << 20;
        /// The broker's authentication timeout, plus a margin.
        const TIMEOUT: Duration = Duration::from_secs(60);
        let (spec, listeners) = secured_spec();
        survives_with(limited(spec), listeners.authenticated(), |broker| {
            let files = proc::open_files(broker.pid()).unwrap();
            let before = proc::settled_rss_bytes(broker.pid()).unwrap();
            let [silent, slow, tls] = EACH_KIND;
            // Open the slowest kind first. The others must connect before these time out.
            let config = listeners.client(None);
            let handshaken = |_| {
                let mut stream = secure(listeners.sasl_ssl, &config);
                api_versions(&mut stream).unwrap();
                stream
            };
            let handshaken: Vec<Secure> = (0..tls).map(handshaken).collect();
            let open = |_| Conn::open(listeners.sasl).unwrap();
            let silent: Vec<Conn> = (0..silent).map(open).collect();
            let mut slow: Vec<Conn> = (0..slow).map(open).collect();
            let request = frame(key::API_VERSIONS, 0, 1, &vec![0; 16_000]);
            for conn in slow.iter_mut() {
                conn.send_bytes(&request[..request.len() - 1]).unwrap();
            }
            let all = silent.len() + slow.len() + handshaken.len();
            // The last ones may still be in the listen backlog.
            let there = || Ok((proc::open_files(broker.pid())? >= files + all).then_some(()));
            proc::wait_for("all connections to be open", Duration::from_secs(20), there).unwrap();
            let each = proc::rss_bytes(broker.pid()).unwrap().saturating_sub(before) / all as u64;
            eprintln!("{each} bytes of resident memory for each of {all} connections");
            assert!(each <= BYTES_EACH, "{each} bytes of resident memory for each of {all} connections");
            assert_serving(broker, &listeners);
            let gone = || {
                // Counting open files is expensive, so poll slowly.
                std::thread::sleep(Duration::from_millis(500));
                Ok((proc::open_files(broker.pid())? <= files + 5).then_some(()))
            };
            proc::wait_for("the broker to close all unauthenticated connections", TIMEOUT, gone).unwrap();
            let after = proc::settled_rss_bytes(broker.pid()).unwrap();
            assert!(after < before + RETAINED, "{before} bytes before them, {after} after them");
            assert_serving(broker, &listeners);
        });
    }
}
