//! What an operator is told in place of a silent change or a failed start.

use std::net::TcpListener;

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, require};

use super::{create_on, run};

#[test]
fn a_reset_names_each_clamped_offset() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 1))?;
    create_on(&mut cluster, "t", &[1])?;

    for (target, expected) in [
        ("--to-offset 5000000 --yes", "Offset 5000000 is beyond the end of t-0, so 0 is used"),
        ("--shift-by -3 --dry-run", "Offset -3 is before the start of t-0"),
        ("--shift-by 9 --yes -o name", "Offset 9 is beyond the end of t-0"),
        ("--shift-by 7 --yes -o json", r#""requested": 7"#),
    ] {
        let output = run(&cluster, &format!("group reset-offsets billing --topic t {target}"))?;
        assert!(output.contains(expected), "{output}");
    }

    assert!(!run(&cluster, "group reset-offsets billing --to-offset 0 --yes")?.contains("is used"));
    Ok(())
}

#[test]
fn a_broker_starts_although_the_images_http_port_is_taken() -> Result<()> {
    require::loopback_only();
    let _taken = TcpListener::bind("0.0.0.0:11001")?;

    let mut cluster = Plan::combined(Peer::Millrace, 1).env("KAFKA_HTTP_LISTENERS", ":11001").prepare()?;
    cluster.spec_mut(1)?.settings.retain(|(key, _)| key != "http.listeners");
    cluster.start_node(1)?;
    assert!(cluster.log_text(1).contains("cannot listen on :11001"), "{}", cluster.logs());
    Ok(())
}
