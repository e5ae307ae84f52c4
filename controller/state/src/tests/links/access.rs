//! A link changes only the ACLs and quotas that it has created.

use millrace_metadata::link::LinkCommand;
use millrace_metadata::quota::{ClientQuota, QuotaEntity, QuotaKey};
use millrace_metadata::{Command, ErrorCode};

use super::Cluster;
use crate::tests::acls::acl;
use crate::tests::quotas::change;

const KEY: QuotaKey = QuotaKey::ProducerByteRate;

fn entity(user: &str) -> QuotaEntity {
    QuotaEntity::User(Some(user.to_owned()))
}

fn follow_acls(cluster: &mut Cluster, names: &[&str]) {
    let acls = Some(names.iter().map(|name| acl(name)).collect());
    assert_eq!(cluster.on_link(LinkCommand::SetAccess { version: 0, acls, quotas: None }), None);
}

fn follow_quotas(cluster: &mut Cluster, rates: &[(&str, f64)]) {
    let quota = |(user, rate): &(&str, f64)| ClientQuota {
        entity: entity(user),
        key: KEY,
        value: Some(KEY.value(*rate).unwrap()),
    };
    let quotas = Some(rates.iter().map(quota).collect());
    assert_eq!(cluster.on_link(LinkCommand::SetAccess { version: 0, acls: None, quotas }), None);
}

fn set_locally(cluster: &mut Cluster, user: &str, rate: f64) {
    cluster.run(&Command::AlterClientQuotas { changes: vec![change(user, [Some(rate), None])], validate_only: false });
}

fn rate(cluster: &Cluster, user: &str) -> Option<f64> {
    Some(cluster.image.quotas().get(&entity(user))?.get(KEY)?.get())
}

#[test]
fn a_local_acl_survives_its_deletion_at_the_source() {
    let mut cluster = Cluster::linked(&[]);
    cluster.run(&Command::CreateAcls { acls: vec![acl("local")] });

    follow_acls(&mut cluster, &["local", "dropped", "kept"]);
    assert_eq!(cluster.link().acls, [acl("dropped"), acl("kept")]);

    follow_acls(&mut cluster, &["kept"]);
    let exists = ["local", "dropped", "kept"].map(|name| cluster.image.acls().contains(&acl(name)));
    assert_eq!(exists, [true, false, true]);

    let written = cluster.log.len();
    follow_acls(&mut cluster, &["kept"]);
    follow_quotas(&mut cluster, &[]);
    assert_eq!(cluster.log.len(), written);
}

#[test]
fn an_acl_that_two_links_copy_stays_until_both_drop_it() {
    let mut cluster = Cluster::linked(&[]);
    cluster.on_link_id(8, super::create("second", "source"));
    let access = |acls| LinkCommand::SetAccess { version: 0, acls: Some(acls), quotas: None };

    follow_acls(&mut cluster, &["both"]);
    cluster.on_link_id(8, access(vec![acl("both")]));
    follow_acls(&mut cluster, &[]);
    assert!(cluster.image.acls().contains(&acl("both")));

    cluster.on_link_id(8, access(Vec::new()));
    assert!(cluster.image.acls().is_empty());
}

#[test]
fn a_late_command_changes_no_rule_of_a_promoted_or_failed_copy() {
    let mut cluster = Cluster::linked(&["promoted", "failed", "copying"]);
    follow_acls(&mut cluster, &["promoted"]);
    cluster.promote(&["promoted"], true);
    cluster.fail_copy("failed");

    for names in [&[][..], &["promoted", "failed"], &["promoted", "*"]] {
        let acls = Some(names.iter().map(|name| acl(name)).collect());
        let error = cluster.on_link(LinkCommand::SetAccess { version: 0, acls, quotas: None });
        assert_eq!(error, Some(ErrorCode::InvalidUpdateVersion), "{names:?}");
    }
    follow_acls(&mut cluster, &["promoted", "copying"]);
}

#[test]
fn a_quota_that_was_set_here_stops_following() {
    let users = ["local", "changed", "followed"];
    let mut cluster = Cluster::linked(&[]);
    set_locally(&mut cluster, "local", 1.0);

    follow_quotas(&mut cluster, &users.map(|user| (user, 5.0)));
    set_locally(&mut cluster, "changed", 2.0);
    follow_quotas(&mut cluster, &users.map(|user| (user, 6.0)));
    assert_eq!(users.map(|user| rate(&cluster, user)), [Some(1.0), Some(2.0), Some(6.0)]);

    follow_quotas(&mut cluster, &[]);
    assert_eq!(users.map(|user| rate(&cluster, user)), [Some(1.0), Some(2.0), None]);
}
