//! What `doctor` and the console say about a link.

use std::collections::BTreeMap;

use millrace_wire::extensions::link_state;

use super::status::Link;
use crate::finding::{Finding, Severity};
use crate::text::{some, visible};

const FAILED_REMEDY: &str = "The copy keeps its records. Delete the topic here to copy it again, or keep it with \
    `millrace link promote LINK --topics TOPIC --force`. If the source has its records again, `millrace link resume` \
    tries once more.";

/// The coordinator's findings, and those about the topics. Each names the link.
pub fn findings(link: &Link) -> Vec<Finding> {
    let about = |severity, what: &str, remedy: &str| {
        Finding::new(severity, visible(format!("link {}: {what}", link.name)), remedy)
    };
    let mut all: Vec<Finding> = link
        .findings
        .iter()
        .map(|it| Finding { command: it.command.clone(), ..about(it.severity, &it.what, &it.remedy) })
        .collect();

    let mut failed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    let mut stuck: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for topic in &link.topics {
        let topics = if topic.state == link_state::FAILED { &mut failed } else { &mut stuck };
        if let Some(error) = &topic.error {
            topics.entry(error).or_default().push(topic.name.clone());
        }
    }

    for (error, topics) in failed {
        all.push(about(Severity::Problem, &format!("the copy of {} has failed: {error}", some(topics)), FAILED_REMEDY));
    }

    let status = format!("millrace link status {}", link.name);
    if link.state == link_state::PAUSED {
        let remedy = "Resume it before the source deletes or compacts what it has not copied.";
        all.push(about(Severity::Note, "it is paused", remedy).command(format!("millrace link resume {}", link.name)));
        return all;
    }

    for (error, topics) in stuck {
        // The link's coordinator also reports an error that lasts.
        all.retain(|finding| !finding.what.ends_with(&visible(format!("the copy makes no progress: {error}"))));

        let what = format!("copying {} makes no progress: {error}", some(topics));
        all.push(about(Severity::Problem, &what, "The link retries by itself.").command(&status));
    }
    if let Some((lag, percent)) = link.lag.zip(link.percent).filter(|(_, percent)| *percent < 99) {
        let what = format!("{percent}% is copied, and {lag} offsets remain");
        all.push(about(Severity::Note, &what, lag_remedy(link)).command(&status));
    }
    all
}

fn lag_remedy(link: &Link) -> &'static str {
    let mut partitions = link.topics.iter().flat_map(|topic| &topic.partitions);

    if partitions.all(|partition| partition.source_stable_offset <= Some(partition.end_offset)) {
        "They are copied once the source's open transactions have ended."
    } else {
        "If the lag does not fall, raise the link's throttle."
    }
}
