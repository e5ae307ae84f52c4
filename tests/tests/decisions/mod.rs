//! Compares authorization with Apache Kafka. Both brokers get the same random ACLs and the same requests from the same
//! clients, and must make the same decisions.

mod probes;
mod random_acls;

use std::net::IpAddr;
use std::time::Duration;

use millrace_tests::harness::{Broker, Peer, Spec, free_port, proc};
use millrace_tests::raw::{AclRule, Conn};
use rand::SeedableRng;
use rand::rngs::StdRng;

const TIMEOUT: Duration = Duration::from_secs(20);
const ROUNDS: u64 = 20;
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
/// User names and source addresses.
const CLIENTS: [(&str, [u8; 4]); 4] =
    [("alice", [127, 0, 0, 1]), ("alice", [127, 0, 0, 2]), ("bob", [127, 0, 0, 1]), ("eve", [127, 0, 0, 1])];

/// One of the two brokers, with its connections.
struct Side {
    broker: Broker,
    /// A super user.
    admin: Conn,
    clients: Vec<Conn>,
}

fn start(peer: Peer, open: bool) -> anyhow::Result<Side> {
    let (spec, port) = (Spec::new(peer)?, free_port()?);
    let (harness, controller) = (spec.addr(), spec.controller_port);
    let users = CLIENTS.map(|(name, _)| format!("user_{name}=\"secret\"")).join(" ");
    let listeners =
        format!("PLAINTEXT://{harness},SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}");
    let names = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let spec = spec
        .set("listeners", &listeners)
        .set("controller.listener.names", "CONTROLLER")
        .set("listener.security.protocol.map", names)
        .set("controller.quorum.voters", &format!("0@127.0.0.1:{controller}"))
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &format!("{MODULE} required {users};"))
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", if open { "true" } else { "false" })
        .set("super.users", "User:ANONYMOUS");
    let broker = Broker::start(&spec)?;
    let mut admin = Conn::open(broker.port())?;
    for topic in probes::TOPICS {
        admin.create_and_wait(topic, 1, &[])?;
    }
    proc::wait_for("group coordinators", TIMEOUT, || Ok(probes::groups_are_served(&mut admin)?.then_some(())))?;
    let connect = |(name, from): (&str, [u8; 4])| {
        Conn::connect_from(IpAddr::from(from), ([127, 0, 0, 1], port).into())?.log_in(name, "secret")
    };
    let clients = CLIENTS.into_iter().map(connect).collect::<anyhow::Result<_>>()?;
    Ok(Side { broker, admin, clients })
}

impl Side {
    /// Each client's authorization results under these ACLs.
    fn decisions(&mut self, acls: &[AclRule]) -> anyhow::Result<Vec<String>> {
        self.admin.create_acls(acls)?;
        proc::wait_for("the ACLs", TIMEOUT, || Ok((self.admin.count_acls()? == acls.len()).then_some(())))?;
        let mut all = Vec::new();
        for ((name, from), conn) in CLIENTS.iter().zip(&mut self.clients) {
            let decisions = probes::probe(conn)?;
            all.extend(decisions.into_iter().map(|decision| format!("{name} from {from:?}: {decision}")));
        }
        self.admin.delete_acls(None)?;
        proc::wait_for("the deletion of the ACLs", TIMEOUT, || Ok((self.admin.count_acls()? == 0).then_some(())))?;
        Ok(all)
    }
}

fn agree(open: bool) -> anyhow::Result<()> {
    let (mut ours, mut kafkas) = std::thread::scope(|scope| {
        let kafka = scope.spawn(|| start(Peer::Kafka, open));
        anyhow::Ok((start(Peer::Millrace, open)?, kafka.join().unwrap()?))
    })?;
    let mut allowed = 0;
    for seed in 0..ROUNDS {
        let acls = random_acls::random(&mut StdRng::seed_from_u64(seed));
        let (got, wanted) = (ours.decisions(&acls)?, kafkas.decisions(&acls)?);
        let differing: Vec<_> = got.iter().zip(&wanted).filter(|(got, wanted)| got != wanted).collect();
        assert!(differing.is_empty(), "seed {seed}, Millrace and Kafka: {differing:#?}\nunder {acls:#?}");
        allowed += got.iter().filter(|decision| decision.ends_with("[0]")).count();
        if seed == 0 {
            eprintln!("{} decisions per round", got.len());
        }
    }
    assert!(allowed > 100, "too few requests were allowed: {allowed}");
    ours.broker.stop()?;
    kafkas.broker.kill9()
}

#[test]
fn authorization_matches_kafka() -> anyhow::Result<()> {
    agree(false)
}

mod full {
    use super::*;

    #[test]
    fn authorization_matches_kafka_with_allow_everyone_if_no_acl_found() -> anyhow::Result<()> {
        agree(true)
    }
}
