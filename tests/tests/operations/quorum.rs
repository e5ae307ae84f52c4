//! The controller quorum under large changes and long round trips.

use std::time::Duration;

use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::AclRule;

#[test]
fn a_longer_fetch_timeout_allows_longer_round_trips() -> anyhow::Result<()> {
    let plan = Plan::combined(Peer::Millrace, 3).namespaces().delay_links();
    let mut cluster = Cluster::start(&plan.set("controller.quorum.fetch.timeout.ms", "10000"))?;
    let epoch = cluster.on_any_broker(|conn| conn.quorum())?.epoch;
    (1..=3).try_for_each(|id| cluster.delay(id, Duration::from_millis(120)))?;
    for number in 0..8 {
        cluster.create_topic(&format!("t{number}"), 1, 3, &[])?;
    }
    assert_eq!(cluster.on_any_broker(|conn| conn.quorum())?.epoch, epoch, "{}", cluster.logs());
    Ok(())
}

mod full {
    use super::*;

    /// Together the requests are larger than one Raft message.
    #[test]
    fn many_large_changes_at_once_are_all_committed() -> anyhow::Result<()> {
        const REQUESTS: usize = 8;
        const RULES: usize = 300;
        let plan = Plan::combined(Peer::Millrace, 3).set("super.users", "User:ANONYMOUS");
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let mut cluster = Cluster::start(&plan.set("authorizer.class.name", authorizer))?;
        let rule = |number: usize| {
            let name = format!("{number:032000}").leak();
            AclRule { kind: 3, pattern: 3, name, principal: "User:ann", host: "*", operation: 3, permission: 3 }
        };
        let rules: Vec<_> = (0..REQUESTS * RULES).map(rule).collect();
        let active = cluster.active_controller()?;
        std::thread::scope(|scope| {
            for chunk in rules.chunks(RULES) {
                let mut conn = cluster.connect_long_timeout(active).unwrap();
                scope.spawn(move || conn.create_acls(chunk).map_err(|e| e.to_string()[..200].to_owned()).unwrap());
            }
        });
        cluster.create_topic("later", 1, 3, &[])
    }
}
