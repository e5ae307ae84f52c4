//! Copies of a cluster that start at other addresses.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::damage::replace_dir;
use millrace_tests::harness::Peer;

use super::{TIMEOUT, small};

/// A stopped cluster with other ports and the directories of `original`, which is stopped too.
fn copy_of(original: &mut Cluster, plan: &Plan) -> Result<Cluster> {
    let copy = plan.prepare()?;
    for id in original.ids() {
        original.kill9(id)?;
        std::fs::create_dir_all(copy.spec(id).dir.path())?;
        replace_dir(&original.spec(id).data_dir(), &copy.spec(id).data_dir())?;
    }
    Ok(copy)
}

#[test]
fn the_broker_of_a_copy_does_not_join_the_original() -> Result<()> {
    let plan = small(Plan::split(Peer::Millrace, 1, 1)).dynamic();
    let mut original = Cluster::start(&plan)?;
    original.create_topic("both", 1, 1, &[])?;
    let mut copy = copy_of(&mut original, &plan)?;
    original.spawn(101)?;

    copy.start_all()?;
    original.start_node(1)?;
    original.wait_in_sync("both", TIMEOUT)?;
    copy.wait_in_sync("both", TIMEOUT)
}

#[test]
fn a_copy_of_several_controllers_needs_their_new_addresses() -> Result<()> {
    let plan = small(Plan::combined(Peer::Millrace, 3)).dynamic();
    let mut original = Cluster::start(&plan)?;
    original.create_topic("both", 1, 3, &[])?;
    original.wait_in_sync("both", TIMEOUT)?;
    let mut copy = copy_of(&mut original, &plan)?;
    assert!(copy.start_failing(1, TIMEOUT)?.contains("controller.quorum.voters"));

    let voters = [1, 2, 3].map(|id| format!("{id}@{}:{}", copy.spec(id).host, copy.spec(id).controller_port));
    for id in copy.ids() {
        copy.spec_mut(id)?.settings.push(("controller.quorum.voters".to_owned(), voters.join(",")));
    }
    copy.start_all()?;
    copy.wait_in_sync("both", TIMEOUT)
}

/// Unlike `cp -a`, a volume snapshot keeps the birth times that these files hold.
fn pass_for_volume_snapshot(copy: &Cluster) -> Result<()> {
    for id in copy.controllers() {
        for name in ["__cluster_metadata.origin", "__cluster_metadata.run"] {
            std::fs::remove_file(copy.spec(id).data_dir().join(name))?;
        }
    }
    Ok(())
}

#[test]
fn a_copy_of_a_controller_does_not_start_beside_its_original() -> Result<()> {
    let plan = small(Plan::combined(Peer::Millrace, 3)).dynamic();
    let mut original = Cluster::start(&plan)?;
    let mut copy = copy_of(&mut original, &plan)?;
    pass_for_volume_snapshot(&copy)?;
    original.start_all()?;

    let address = |cluster: &Cluster, id| format!("{}:{}", cluster.spec(id).host, cluster.spec(id).controller_port);
    let servers = [1, 2, 3].map(|id| address(&original, id)).join(",");
    let voters = format!("1@{},2@{},3@{}", address(&original, 1), address(&original, 2), address(&copy, 3));
    let voters = voters.replace("127.0.0.1", "localhost");
    copy.spec_mut(2)?.settings.push(("controller.quorum.bootstrap.servers".to_owned(), servers));
    copy.spec_mut(3)?.settings.push(("controller.quorum.voters".to_owned(), voters));

    for id in copy.ids() {
        let refusal = copy.start_failing(id, TIMEOUT)?;
        assert!(refusal.contains(&format!("{id} at {}, which is running", address(&original, id))), "{refusal}");
    }

    // The message's remedy.
    let voters = [1, 2, 3].map(|id| format!("{id}@{}", address(&copy, id))).join(",");
    for id in copy.ids() {
        copy.spec_mut(id)?.settings.push(("controller.quorum.voters".to_owned(), voters.clone()));
    }
    copy.start_all()?;
    copy.create_topic("separate", 1, 3, &[])?;
    original.create_topic("separate", 1, 3, &[])
}

#[test]
fn the_broker_of_a_volume_snapshot_does_not_join_the_original() -> Result<()> {
    let plan = small(Plan::split(Peer::Millrace, 1, 1)).dynamic();
    let mut original = Cluster::start(&plan)?;
    let mut copy = copy_of(&mut original, &plan)?;
    pass_for_volume_snapshot(&copy)?;
    original.start_all()?;

    copy.start_all()?;
    copy.create_topic("separate", 1, 1, &[])?;
    original.create_topic("separate", 1, 1, &[])
}
