//! SASL between the brokers of a three-node cluster.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Peer, free_port};
use millrace_tests::raw::{ProducePart, sample_batch};

use crate::sasl::broker::{SCRAM, kcat};

const TIMEOUT: Duration = Duration::from_secs(60);
const USER: &str = "SCRAM-SHA-512=[name=broker,password=between-us]";

/// Brokers use a separate inter-broker listener, and authenticate as an initial SCRAM user.
fn prepare() -> anyhow::Result<(Cluster, u16)> {
    let jaas = format!("{SCRAM} required username=\"broker\" password=\"between-us\";");
    let mut cluster = Plan::combined(Peer::Millrace, 3)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT")
        .set("inter.broker.listener.name", "INTERNAL")
        .set("listener.name.internal.sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("listener.name.internal.scram-sha-512.sasl.jaas.config", &jaas)
        .set("listener.name.internal.connections.max.reauth.ms", "6000")
        .set("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS;User:broker")
        .wrap(["sh", "-c", &format!("exec \"$@\" --add-scram '{USER}'"), "sh"])
        .prepare()?;
    let mut last = 0;
    for id in cluster.ids() {
        last = free_port()?;
        let spec = cluster.spec_mut(id)?;
        let listeners = format!("{},INTERNAL://127.0.0.1:{last}", spec.setting("listeners").unwrap_or_default());
        *spec = spec.clone().set("listeners", &listeners);
    }
    Ok((cluster, last))
}

#[test]
fn brokers_authenticate_to_each_other() -> anyhow::Result<()> {
    let (mut cluster, internal) = prepare()?;
    for id in cluster.ids() {
        cluster.spawn(id)?;
    }
    cluster.wait_formed(TIMEOUT)?;
    let configs = vec![("min.insync.replicas", "3")];
    cluster.create(&NewTopic { name: "t", partitions: 1, replicas: 3, assignment: Vec::new(), configs })?;
    // Each write needs both followers, whose sessions expire meanwhile.
    let begin = std::time::Instant::now();
    let mut written = 0;
    while begin.elapsed() < Duration::from_secs(13) || (written <= 10 && begin.elapsed() < TIMEOUT) {
        let batch = sample_batch(100, 100);
        for id in cluster.brokers() {
            let part = ProducePart { topic: "t", partition: 0, batch: &batch };
            written += usize::from(cluster.connect(id)?.produce(&part, -1).is_ok_and(|response| response.error == 0));
        }
    }
    assert!(written > 10, "{written} writes were acknowledged\n{}", cluster.logs());
    let log = cluster.log_texts();
    assert!(!log.contains("between-us") && !log.contains("the session expired"), "{log}");
    assert!(kcat(internal, ("SCRAM-SHA-512", "broker", "between-us"), &["-L"]).0);

    // A broker with the wrong password is rejected, and catches up once it has the right one.
    let id = cluster.brokers()[0];
    let key = "listener.name.internal.scram-sha-512.sasl.jaas.config";
    let right = cluster.spec(id).setting(key).unwrap_or_default().to_owned();
    cluster.stop(id)?;
    let wrong = right.replace("between-us", "guess");
    *cluster.spec_mut(id)? = cluster.spec(id).clone().set(key, &wrong);
    cluster.start_node(id)?;
    cluster.wait("an authentication failure", TIMEOUT, |cluster| {
        Ok(cluster.log_texts().contains("SASL authentication failed").then_some(()))
    })?;
    cluster.stop(id)?;
    *cluster.spec_mut(id)? = cluster.spec(id).clone().set(key, &right);
    cluster.start_node(id)?;
    cluster.wait("a write to all three", TIMEOUT, |cluster| {
        let batch = sample_batch(100, 100);
        let part = ProducePart { topic: "t", partition: 0, batch: &batch };
        let written = |id| cluster.connect(id).and_then(|mut conn| conn.produce(&part, -1)).is_ok_and(|a| a.error == 0);
        Ok(cluster.brokers().into_iter().any(written).then_some(()))
    })
}
