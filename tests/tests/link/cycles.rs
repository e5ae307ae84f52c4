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

const ACL: Subject = Subject {
    create: "acl add alice read topic ord --prefixed",
    list: "acl list",
    delete: "acl remove --principal alice --yes",
    text: "alice",
};

const QUOTA: Subject = Subject {
    create: "quota set --user alice producer_byte_rate=1000000",
    list: "quota list",
    delete: "quota unset --user alice",
    text: "alice",
};

const SETTING: Subject = Subject {
    create: "config set group billing consumer.session.timeout.ms=54321",
    list: "config list group billing -o json",
    delete: "config unset group billing consumer.session.timeout.ms",
    text: "54321",
};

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
    does_not_return(&ACL)
}

#[test]
fn a_removed_quota_does_not_return() -> Result<()> {
    does_not_return(&QUOTA)
}

#[test]
fn a_removed_group_setting_does_not_return() -> Result<()> {
    does_not_return(&SETTING)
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

#[test]
fn nothing_returns_after_the_other_link_has_ended() -> Result<()> {
    let subjects = [ACL, QUOTA, SETTING];
    let mut pair = Pair::start(&guarded(), &guarded())?;
    fill(&mut pair.source, &["news"])?;
    fill(&mut pair.target, &["other"])?;
    let forward = pair.link(&["--acls", "--quotas", "--topics", "news"])?;
    for subject in &subjects {
        run(&pair.source, subject.create)?;
        wait_for_output(&pair.target, subject.list, subject.text)?;
    }

    let origin = &pair.source;
    let back = Link::create(
        origin,
        &pair.target.bootstrap(),
        &[["--acls", "--quotas"], ["--topics", "other"], FAST].concat(),
    )?;
    until("a comparison", || Ok(back.status()?["refreshed_ms"].is_number()))?;
    forward.promote()?;
    forward.run(&["delete"])?;

    for subject in &subjects {
        run(origin, subject.delete)?;
    }
    for subject in &subjects {
        holds(subject.delete, || Ok(!run(origin, subject.list)?.contains(subject.text)))?;
    }
    wait_for_finding(&back, "warning", "has come from this cluster")
}

#[test]
fn a_grant_does_not_return_through_a_link_that_was_paused_until_the_promotion() -> Result<()> {
    resume_after("link status old")
}

#[test]
fn a_grant_does_not_return_through_a_link_that_was_paused_until_the_deletion() -> Result<()> {
    resume_after("link delete old")
}

fn resume_after(last_command: &str) -> Result<()> {
    let mut pair = Pair::start(&guarded(), &guarded())?;
    fill(&mut pair.source, &["news"])?;
    let origin = &pair.source;
    let back = Link::create(origin, &pair.target.bootstrap(), &["--acls", "--topics", "other"])?;
    back.run(&["pause"])?;

    run(origin, ACL.create)?;
    pair.link(&["--acls"])?.promote()?;
    run(&pair.target, last_command)?;
    run(origin, ACL.delete)?;
    back.run(&["resume"])?;
    wait_for_finding(&back, "warning", "has come from this cluster")?;
    assert!(!run(origin, ACL.list)?.contains(ACL.text));

    // A later link is one for a return.
    run(origin, &format!("link create return --source {} --acls --topics none", pair.target.bootstrap()))?;
    wait_for_output(origin, ACL.list, ACL.text)
}
