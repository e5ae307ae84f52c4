//! Stores what a forced promotion leaves at the source, before the topics become writable.

use std::collections::BTreeSet;

use millrace_metadata::link::{Link, LinkState};
use millrace_metadata::{Image, TopicImage};
use millrace_wire::extensions::CopiedPartition;

use crate::comparison::{Comparison, Differences, Kind};
use crate::context::Context;
use crate::error::LinkError;
use crate::findings::{Finding, Findings, Severity};
use crate::{documents, gaps};

const LEFT_BEHIND: &str = "left-behind";

/// A topic with all its partitions.
pub(crate) type Forced<'a> = (&'a TopicImage, Vec<&'a CopiedPartition>);

pub(crate) fn copied_end(partition: &CopiedPartition) -> i64 {
    partition.high_watermark - partition.aborted.len() as i64
}

pub(crate) fn read(image: &Image, link: &Link) -> Result<Differences, LinkError> {
    let mut left: Differences = documents::read(image, link, LEFT_BEHIND)?;

    if !documents::are_enabled(image) && image.copies(link.id).any(|(_, copy)| !copy.is_read_only()) {
        let what = "unknown, because this cluster's millrace.version is too low to store it";
        left.of(Kind::Source).warning("", what, "Raise it with `millrace cluster upgrade` before the next promotion.");
    }
    Ok(left)
}

/// `groups` has the findings of the promotion itself.
pub(crate) async fn store(
    cx: &Context,
    image: &Image,
    forced: &[Forced<'_>],
    groups: Findings,
) -> Result<(), LinkError> {
    let comparison = cx.reports.report(image, &cx.link, cx.host.id()).comparison;
    let names: BTreeSet<&str> = forced.iter().map(|(topic, _)| &*topic.name).collect();
    let copies: BTreeSet<&str> = image.copies(cx.link.id).map(|(topic, _)| &*topic.name).collect();

    // Warnings explain a delay or give advice. Notes and problems say what differs.
    let mut left = comparison.differences.clone();
    gaps::report(image, &cx.link, &mut left)?;
    left.retain(|kind, finding| match kind.topic(finding).filter(|topic| copies.contains(topic)) {
        Some(topic) => names.contains(topic) && !is_advice(kind, finding),
        None => finding.severity != Severity::Note,
    });

    for (topic, partitions) in forced {
        add_records(&comparison, topic, partitions, left.of(Kind::Records));
    }
    left.of(Kind::Group).0.extend(groups.0);
    add_age(cx, &comparison, forced, &mut left);

    documents::update(&*cx.host, &cx.link, LEFT_BEHIND, |stored: &mut Differences| {
        for (kind, finding) in left.iter() {
            stored.of(kind).0.push(Finding { remedy: String::new(), command: None, ..finding.clone() });
        }
        stored.truncate();
    })
    .await
}

fn is_advice(kind: Kind, finding: &Finding) -> bool {
    finding.severity == Severity::Warning && matches!(kind, Kind::Records | Kind::Group)
}

fn add_records(comparison: &Comparison, topic: &TopicImage, partitions: &[&CopiedPartition], findings: &mut Findings) {
    let name = &topic.name;

    for partition in partitions {
        let index = partition.index;
        let end = copied_end(partition);
        let compared_end = comparison.source_ends(topic.id, index).map_or(-1, |ends| ends.high_watermark);

        let source_end = compared_end.max(partition.source_end_offset);
        if source_end < 0 {
            findings.problem(
                name,
                format!("partition {index} ends at offset {end}, and the source's end is unknown"),
                "",
            );
        } else if source_end > end {
            let what = format!(
                "partition {index} lacks {} offset(s): it ends at {end}, and at {source_end} at the source",
                source_end - end
            );
            findings.problem(name, what, "");
        }

        for txn in &partition.aborted {
            let what = format!(
                "partition {index} aborted the transaction of producer {} from offset {}, which may have committed at the source",
                txn.producer_id, txn.first_offset
            );
            findings.problem(name, what, "");
        }
    }
}

/// Says so unless the source was compared just before the promotion.
fn add_age(cx: &Context, comparison: &Comparison, forced: &[Forced<'_>], left: &mut Differences) {
    const FRESH_MS: i64 = 2_000;

    let forced_ms = forced.iter().filter_map(|(topic, _)| Some(topic.copy.as_ref()?.since_ms)).max().unwrap_or(0);
    let is_reached = cx.link.state == LinkState::Active && left.problems().all(|(kind, _)| kind != Kind::Source);

    let what = match comparison.compared_ms.map(|compared_ms| (forced_ms - compared_ms).max(0)) {
        Some(age_ms) if age_ms < FRESH_MS && is_reached => return,
        Some(age_ms) => {
            format!("changes at the source in the last {} s before the promotion are unknown", age_ms / 1000 + 1)
        }
        None => "the source was never compared, so its topics, groups and ACLs are unknown".to_owned(),
    };
    left.of(Kind::Source).warning("", what, "");
}
