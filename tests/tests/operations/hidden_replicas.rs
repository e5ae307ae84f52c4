//! No command calls a broker empty because the user may not describe its topics.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;

use super::{TIMEOUT, attempt, create_on, run, wait_for_output};

#[test]
fn they_count_while_their_broker_runs_and_after_it_stops() -> Result<()> {
    let plan = Plan::split(Peer::Millrace, 2, 1)
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", "true");
    let mut cluster = Cluster::start(&plan)?;
    create_on(&mut cluster, "secret", &[2])?;
    run(&cluster, "acl add alice read topic secret")?;
    cluster.wait("the ACL", TIMEOUT, |cluster| Ok((!run(cluster, "topic list")?.contains("secret")).then_some(())))?;
    assert_eq!(attempt(&cluster, 1, "cluster can-stop 2 --allow-unavoidable")?.0, 6);

    cluster.stop(2)?;
    wait_for_output(&mut cluster, "broker list", "fenced")?;
    let mut wrong = Vec::new();
    for (line, expected) in [
        ("broker describe 2 -o json", r#""replicas": 1"#),
        ("broker drain 2 --dry-run", "1 replica(s) of topics that you may not describe"),
        ("broker remove 2 --dry-run", "1 partition(s) would lack its replica"),
        ("cluster can-stop 2 --allow-unavoidable", "NOT safe"),
        ("doctor", "broker 2 is down with 1 replica(s)"),
    ] {
        let (_, output) = attempt(&cluster, 1, line)?;
        if !output.contains(expected) || output.contains("secret-0") || output.contains("millrace broker remove 2") {
            wrong.push((line, output));
        }
    }

    assert_eq!(wrong, []);
    Ok(())
}
