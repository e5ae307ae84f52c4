//! An upgrade opens no unauthenticated port to IPv6, which a firewall may not cover.

use std::net::{Ipv4Addr, Ipv6Addr, TcpStream};

use anyhow::{Context, Result};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

#[test]
fn a_plaintext_controller_listener_accepts_ipv6_only_on_request() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 1, 1))?;
    let original = cluster.spec(101).clone();
    let (_, port) = original.setting("listeners").and_then(|it| it.rsplit_once(':')).context("no port")?;
    let port: u16 = port.parse()?;

    for (host, accepts_ipv6) in [("", false), ("0.0.0.0", false), ("[::]", true)] {
        cluster.stop(101)?;
        *cluster.spec_mut(101)? = original.clone().set("listeners", &format!("CONTROLLER://{host}:{port}"));
        cluster.start_node(101)?;

        TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), accepts_ipv6, "{host:?}");
    }
    Ok(())
}
