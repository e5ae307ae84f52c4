//! `millrace topic copy` is killed during a write, and the topics change before it resumes.

use std::process::Child;
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::ApiKey;
use millrace_tests::harness::{Broker, Peer, Spec, proc};
use millrace_tests::raw::Conn;

use super::records::{command, shell};
use crate::holding_proxy::{Held, Proxy};

const TIMEOUT: Duration = Duration::from_secs(60);
const COPY: &str = "millrace topic copy t u";

/// A copy of the numbers 1 to 3000 whose first Produce request has not reached the broker.
struct Stalled {
    broker: Broker,
    copy: Child,
    request: Held,
}

impl Stalled {
    fn start() -> Result<Stalled> {
        let spec = Spec::new(Peer::Millrace)?;
        let proxy = Proxy::start(spec.socket())?;
        let spec = spec.set("advertised.listeners", &format!("PLAINTEXT://{}", proxy.addr));
        let broker = Broker::start(&spec)?;
        shell(spec.dir.path(), &spec.addr(), "millrace topic create t -p 1; seq -f %0700g 3000 | millrace produce t");

        let receiver = proxy.hold(ApiKey::Produce, 0);
        let copy = command(spec.dir.path(), &spec.addr(), &format!("exec {COPY}")).spawn()?;
        Ok(Stalled { broker, copy, request: receiver.recv_timeout(TIMEOUT)? })
    }

    fn run(&self, line: &str) -> String {
        shell(self.broker.spec.dir.path(), &self.broker.addr(), line)
    }

    fn kill(&mut self) -> Result<()> {
        self.copy.kill()?;
        self.copy.wait()?;
        Ok(())
    }

    fn deliver_request(&self) -> Result<()> {
        self.request.duplicate(Conn::open(self.broker.port())?)
    }

    fn assert_copied_from(&self, first: u32) {
        let copied: Vec<u32> = self.run("millrace consume u").lines().filter_map(|line| line.parse().ok()).collect();
        assert!(copied == Vec::from_iter(first..=3000), "{} records", copied.len());
    }
}

#[test]
fn trimming_copied_records_from_the_source_loses_no_others() -> Result<()> {
    let mut copy = Stalled::start()?;
    copy.kill()?;
    copy.deliver_request()?;
    copy.run(&format!("millrace topic trim t --before 1000 --yes; {COPY}"));
    copy.assert_copied_from(1);
    Ok(())
}

#[test]
fn records_of_other_producers_do_not_count_as_copied() -> Result<()> {
    for arrives in [false, true] {
        let mut copy = Stalled::start()?;
        copy.kill()?;
        copy.run("echo other | millrace produce u");
        if arrives {
            copy.deliver_request()?;
        }
        copy.run(COPY);
        copy.assert_copied_from(1);
    }
    Ok(())
}

#[test]
fn a_late_request_of_the_killed_run_is_fenced() -> Result<()> {
    for trimmed in [0, 500, 2000] {
        let mut copy = Stalled::start()?;
        copy.kill()?;
        copy.run(&format!("millrace topic trim t --before {trimmed} --yes; {COPY}"));
        copy.deliver_request()?;
        copy.assert_copied_from(trimmed + 1);
    }
    Ok(())
}

#[test]
fn a_second_run_is_refused_while_the_first_is_alive() -> Result<()> {
    let mut copy = Stalled::start()?;
    let refused = copy.run(&format!("{COPY} 2>&1 || true"));
    copy.kill()?;
    assert!(refused.contains("another `millrace topic copy` is using"), "{refused}");
    Ok(())
}

#[test]
fn the_offset_map_of_an_earlier_release_resumes() -> Result<()> {
    for trims in [false, true] {
        let mut copy = Stalled::start()?;
        copy.kill()?;
        copy.deliver_request()?;
        copy.run(r#"echo '{"source":{"0":0},"copy":{},"until":{"0":3000},"ids":null}' > t-u.offsets"#);
        if trims {
            copy.run("millrace topic trim t --before $(millrace consume u | wc -l) --yes");
        }
        assert_eq!(copy.run(&format!("{COPY} 2>&1")).contains("may be repeated"), trims);
        copy.assert_copied_from(1);
    }
    Ok(())
}

#[test]
fn a_copy_that_missed_a_tombstone_fails() -> Result<()> {
    let spec = Spec::new(Peer::Millrace)?.set("log.cleaner.backoff.ms", "50");
    let _broker = Broker::start(&spec)?;
    let run = |line: &str| shell(spec.dir.path(), &spec.addr(), line);
    let produce = |lines: &str| run(&format!("printf '{lines}' | kcat -b {} -P -t t -K : -Z", spec.addr()));

    let cleaned = "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=0";
    run(&format!("millrace topic create t -p 1 {cleaned}"));
    produce("k:1\\n");
    run(COPY);
    // The transaction's marker is no gap.
    run(&format!("echo a:2 | kcat -b {} -P -t t -K : -X transactional.id=id", spec.addr()));
    run(COPY);

    produce("k:\\nz:3\\n");
    proc::wait_for("the tombstone to expire", TIMEOUT, || {
        Ok((run(&format!("kcat -b {} -Ceq -t t -f %k", spec.addr())) == "az").then_some(()))
    })?;
    for _ in 0..2 {
        let printed = run(&format!("! {COPY} 2>&1"));
        assert!(printed.contains("may keep keys that its source has deleted"), "{printed}");
    }
    Ok(())
}

#[test]
fn another_file_is_not_taken_for_an_offset_map() -> Result<()> {
    let spec = Spec::new(Peer::Millrace)?;
    let _broker = Broker::start(&spec)?;
    let line = format!("millrace topic create t; printf notes > notes.txt; ! {COPY} --offset-map notes.txt 2>&1");
    let printed = shell(spec.dir.path(), &spec.addr(), &line);

    assert!(printed.contains("is not an offset map"), "{printed}");
    assert_eq!(std::fs::read_to_string(spec.dir.path().join("notes.txt"))?, "notes");
    Ok(())
}
