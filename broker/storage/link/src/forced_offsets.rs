//! The last change of the groups' offsets in a forced promotion.
//!
//! The log start can have passed an offset since the last round, and a consumer would reset that, by default to the end
//! of the log. A trial run of a share group can have acknowledged records, which only a new start offset undoes.

use std::collections::BTreeMap;

use futures::{FutureExt, StreamExt, stream};
use millrace_metadata::Image;

use crate::context::Context;
use crate::documents;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::group_offsets::GroupType;
use crate::known_groups::{GROUPS, KnownGroups, PURGED_INPUT};
use crate::left_behind::Forced;
use crate::local::{CONCURRENT_COMMITS, Commit};

pub(crate) async fn settle(
    cx: &Context,
    image: &Image,
    forced: &[Forced<'_>],
    findings: &mut Findings,
) -> Result<(), LinkError> {
    let mut log_starts = BTreeMap::new();
    for (topic, partitions) in forced {
        log_starts.extend(partitions.iter().map(|it| ((&*topic.name, it.index), (*topic, it.log_start_offset))));
    }

    let comparison = cx.reports.report(image, &cx.link, cx.host.id()).comparison;
    let known: KnownGroups = documents::read(image, &cx.link, GROUPS)?;
    let groups: Vec<_> = known.copied.iter().map(|(id, kind)| (id.as_str(), *kind)).collect();
    let local = cx.local.group_offsets(&groups).await;

    let mut requests = Vec::new();
    for (id, kind) in groups.iter().copied() {
        let mut commits = Vec::new();
        for (name, index, here) in local[id].iter() {
            let followed = log_starts.get(&(name, index)).filter(|(topic, _)| !known.has_moved(id, topic));
            let Some(&(_, log_start)) = followed else { continue };

            if here.offset < log_start {
                findings.note(id, PURGED_INPUT).of_topic(name);
                commits.push(Commit::copied(name, index, log_start));
            } else if kind == GroupType::Share {
                let source = comparison.share_starts.get(id).and_then(|topics| topics.get(name)?.get(&index).copied());
                commits.push(Commit::copied(name, index, source.unwrap_or(here.offset).clamp(log_start, here.offset)));
            }
        }
        requests.push(cx.local.commit(id, kind, commits).boxed());
    }

    let results: Vec<_> = stream::iter(requests).buffered(CONCURRENT_COMMITS).collect().await;
    for ((id, _), result) in groups.iter().zip(results) {
        if let Some(code) = local[*id].error.or(result.err()) {
            let what = format!("its offsets may be before the log start, or those of a trial run ({})", code.name());
            findings.problem(id, what, "");
        }
    }
    Ok(())
}
