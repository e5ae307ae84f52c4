//! Links pass on what they have copied, but never back to the cluster that it came from.

use super::fixture::*;
use super::*;

/// The commands that create, list and delete something, and a text that shows it in the list.
struct Subject {
    create: &'static str,
    list: &'static str,
    delete: &'static str,
    text: &'static str,
}

/// In a cycle of two clusters and one of three, deletes the subject at its origin while the others still have it.
fn does_not_return(subject: &Subject) -> Result<()> {
    for size in [2, 3] {
        let mut clusters = (0..size).map(|_| Cluster::start(&guarded())).collect::<Result<Vec<_>>>()?;
        fill(&mut clusters[0], &["orders"])?;
        let origin = &clusters[0];
        commit(origin, "billing", "orders", 10)?;
        run(origin, subject.create)?;

        for (index, source) in clusters.iter().enumerate() {
            let target = &clusters[(index + 1) % size];
            Link::create(target, &source.bootstrap(), &[["--acls", "--quotas"], FAST].concat())?;
            wait_for_output(target, subject.list, subject.text)?;
        }

        run(&clusters[1], "link pause old")?;
        run(origin, subject.delete)?;
        let is_gone = || Ok(!run(origin, subject.list)?.contains(subject.text));
        until("the deletion", is_gone)?;
        holds(&format!("{} stays deleted in a cycle of {size}", subject.text), is_gone)?;
    }
    Ok(())
}

#[test]
fn a_revoked_acl_does_not_return() -> Result<()> {
    does_not_return(&Subject {
        create: "acl add alice read topic ord --prefixed",
        list: "acl list",
        delete: "acl remove --principal alice --yes",
        text: "alice",
    })
}

#[test]
fn a_removed_quota_does_not_return() -> Result<()> {
    does_not_return(&Subject {
        create: "quota set --user alice producer_byte_rate=1000000",
        list: "quota list",
        delete: "quota unset --user alice",
        text: "alice",
    })
}

#[test]
fn a_removed_group_setting_does_not_return() -> Result<()> {
    does_not_return(&Subject {
        create: "config set group billing consumer.session.timeout.ms=54321",
        list: "config list group billing -o json",
        delete: "config unset group billing consumer.session.timeout.ms",
        text: "54321",
    })
}

#[test]
fn a_deleted_topic_does_not_return() -> Result<()> {
    does_not_return(&Subject {
        create: "topic create obsolete",
        list: "topic list -o name",
        delete: "topic delete obsolete --yes",
        text: "obsolete",
    })
}
