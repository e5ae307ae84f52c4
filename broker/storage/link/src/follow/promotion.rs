//! Ends a planned promotion. Its new leader epochs have stopped the copying, so the comparison here is final.

use millrace_client::admin::offsets::EARLIEST;
use millrace_metadata::TopicImage;
use millrace_metadata::link::{CopyRef, CopyState, LinkCommand};

use super::offsets::{OffsetSync, Pass};
use super::progress::offsets_of;
use crate::context::{CoordinatorReport, copy_ref};
use crate::error::LinkError;
use crate::source::leaders::{self, Unconfirmed};

enum Comparison {
    /// With the end offsets of each topic.
    Equal(Vec<Vec<i64>>),
    /// A leader on either side has not responded, or has uncommitted records.
    Pending,
    Different(String),
}

/// Promotes all topics that are being promoted, returns them all to copying, or leaves them for the next round.
pub(super) async fn advance(
    pass: &Pass<'_>,
    offsets: &mut OffsetSync,
    report: &mut CoordinatorReport,
) -> Result<(), LinkError> {
    let cx = pass.cx;
    let promoting = pass.image.copies(cx.link.id).filter(|(_, copy)| copy.state == CopyState::Promoting);
    let (topics, copies): (Vec<&TopicImage>, Vec<CopyRef>) =
        promoting.map(|(topic, copy)| (&**topic, copy_ref(topic, copy))).unzip();

    let mut comparison = compare(pass, &topics).await?;
    if matches!(comparison, Comparison::Equal(_)) {
        if !offsets.copy(pass, report).await? {
            return Ok(());
        }
        // A transaction that has committed offsets meanwhile has also written records.
        comparison = compare(pass, &topics).await?;
    }

    let command = match comparison {
        Comparison::Pending => return Ok(()),
        Comparison::Equal(ends) => LinkCommand::FinishPromotion { copies: copies.into_iter().zip(ends).collect() },
        Comparison::Different(reason) => LinkCommand::CancelPromotion { copies, reason },
    };
    Ok(cx.submit(command).await?)
}

async fn compare(pass: &Pass<'_>, topics: &[&TopicImage]) -> Result<Comparison, LinkError> {
    let snapshot = pass.snapshot;
    let metadata = snapshot.narrowed(topics.iter().copied());
    let starts = snapshot.client.list_offsets(&metadata, |_, _| true, EARLIEST).await?;
    let stable = snapshot.client.last_stable_offsets(&metadata).await?;
    let latest = snapshot.high_watermarks(&metadata).await?;

    let mut all_ends = Vec::with_capacity(topics.len());
    for topic in topics {
        match snapshot.source_of(topic) {
            None => return Ok(different(topic, "the source no longer has the topic")),
            Some(source) if source.partitions.len() != topic.partitions.len() => {
                return Ok(different(topic, "the source has another number of partitions"));
            }
            Some(_) => {}
        }

        let source = (offsets_of(&starts, topic), offsets_of(&stable, topic), offsets_of(&latest, topic));
        let (Some(local), (Some(starts), Some(stable), Some(ends))) = (pass.ends.committed(topic), source) else {
            return Ok(Comparison::Pending);
        };

        if stable != ends {
            return Ok(different(topic, "a transaction is open at the source"));
        }
        if !local.iter().map(|partition| &partition.high_watermark).eq(&ends) {
            return Ok(different(topic, "the source has received further records"));
        }
        if local.iter().any(|partition| partition.last_stable_offset != partition.high_watermark) {
            return Ok(different(topic, "the copy has an open transaction"));
        }
        if local.iter().zip(starts).any(|(partition, start)| partition.log_start_offset < start) {
            return Ok(different(topic, "the source has deleted further records"));
        }
        all_ends.push(ends);
    }

    // A former leader lacks the records that its successor has received.
    match leaders::confirm(&snapshot.client, &metadata).await {
        Ok(()) => Ok(Comparison::Equal(all_ends)),
        Err(Unconfirmed::Replaced) => Ok(Comparison::Pending),
        Err(Unconfirmed::NoResponse(error)) => Err(error),
    }
}

fn different(topic: &TopicImage, what: &str) -> Comparison {
    Comparison::Different(format!("{}: {what}", topic.name))
}
