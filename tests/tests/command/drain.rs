//! Drains a broker through a listener whose SASL sessions expire during the operation.

use std::time::{Duration, Instant};

use millrace_tests::cluster::Plan;
use millrace_tests::harness::{Peer, free_port};

use crate::command::{PLAIN, millrace, user};

const TIMEOUT: Duration = Duration::from_secs(60);
const SESSION_MS: u64 = 1500;

#[test]
fn a_broker_of_a_secured_cluster_is_drained() -> anyhow::Result<()> {
    let jaas = format!("{PLAIN} required username=\"broker\" password=\"b\" user_broker=\"b\" user_paul=\"secret\";");
    let mut cluster = Plan::combined(Peer::Millrace, 3)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &jaas)
        .set("connections.max.reauth.ms", &SESSION_MS.to_string())
        .prepare()?;
    let mut addresses = Vec::new();
    for id in cluster.ids() {
        let address = format!("127.0.0.1:{}", free_port()?);
        let spec = cluster.spec_mut(id)?;
        let listeners = format!("{},SASL_PLAINTEXT://{address}", spec.setting("listeners").unwrap_or_default());
        *spec = spec.clone().set("listeners", &listeners);
        addresses.push(address);
    }
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    cluster.create_topic("t", 4, 2, &[])?;
    // With another broker paused, the command has to wait.
    cluster.pause(3)?;
    let lines = user("SASL_PLAINTEXT", "PLAIN", ("paul", "secret"));
    let dir = cluster.spec(1).dir.path().to_owned();
    std::thread::scope(|scope| {
        let begin = Instant::now();
        let draining = scope.spawn(|| millrace(&dir, &addresses[0], &lines, &["broker", "drain", "2"]));
        // Wait for more than two session lifetimes.
        while begin.elapsed() < Duration::from_millis(3 * SESSION_MS) && !draining.is_finished() {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(!draining.is_finished());
        cluster.resume(3)?;
        let (done, text) = draining.join().unwrap();
        assert!(done && text.contains("moved away from broker 2"), "{text}");
        anyhow::Ok(())
    })?;
    assert!(cluster.leaders("t")?.iter().all(|view| !view.replicas.contains(&2)));
    Ok(())
}
