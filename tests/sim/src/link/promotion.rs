//! The managing broker's task that copies the group's offset and completes promotions.

use std::collections::BTreeMap;
use std::rc::Rc;

use millrace_groups::{OFFSETS_TOPIC, java_string_hash};
use millrace_link::{OffsetBarrier, PartitionProgress};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, CopyRef, CopyState, LinkCommand, MOVED_OFFSET_EPOCH};
use millrace_metadata::{Image, NodeId, TopicId};

use super::GROUP;
use super::context::{Context, Copied};
use super::following::{INTERVAL_MS, next_round};
use crate::mutation::Mutation;
use crate::net::Addr;
use crate::plan::{COPIES, SHARED, original};
use crate::rpc::{Ends, OffsetRequest, Request, Response, Tp};

struct Promoter {
    cx: Rc<Context>,
    /// Has the group's offset, with the copy that it is for.
    barrier: OffsetBarrier<Tp, (TopicId, i64)>,
    /// The group's offset at the source when it was last copied.
    source_offset: Option<i64>,
    /// The last commit, unless its outcome is unknown.
    committed: Option<(CopyRef, i64)>,
}

pub async fn copy_offsets_and_promote(cx: Rc<Context>) {
    let mut task = Promoter { cx, barrier: OffsetBarrier::default(), source_offset: None, committed: None };
    loop {
        next_round(&task.cx, INTERVAL_MS).await;

        let image = task.cx.image();
        let in_state = |state| Vec::from_iter(Copied::all(&image).into_iter().filter(|of| of.copy.state == state));
        // As after a change of the link. Only the group coordinator then knows what was copied last.
        if task.cx.now_ms.get() % 2 == 0 {
            task.source_offset = None;
        }

        task.finish_forced(&image, &in_state(CopyState::Forcing)).await;
        task.finish_planned(&image, &in_state(CopyState::Promoting)).await;
        task.copy_offset(&image, &in_state(CopyState::Copying)).await;
    }
}

/// The broker that coordinates [`GROUP`].
pub fn coordinator(image: &Image) -> Option<NodeId> {
    let partitions = &image.topic(OFFSETS_TOPIC)?.partitions;
    let known = &partitions[(java_string_hash(GROUP) & i32::MAX) as usize % partitions.len()];
    known.has_leader().then_some(known.leader)
}

impl Promoter {
    /// `None` until every leader has the epoch of `image`, and has committed its log.
    async fn settled_ends(&self, image: &Image, copied: &Copied) -> Option<Vec<Ends>> {
        let mut all = Vec::new();
        for index in copied.indexes() {
            let ends = self.cx.ends(image, (copied.topic.id, index)).await;
            all.push(ends.filter(|ends| ends.high_watermark == ends.log_end)?);
        }
        Some(all)
    }

    async fn finish_forced(&self, image: &Image, forcing: &[Copied]) -> Option<()> {
        let mut copies = Vec::new();
        for copied in forcing {
            let all = self.settled_ends(image, copied).await?;
            let is_stable = all.iter().all(|ends| ends.last_stable == ends.log_end);
            if !is_stable && self.cx.mutation != Some(Mutation::PromotesOpenTransactions) {
                return None;
            }
            copies.push((copied.reference(), all.iter().map(|ends| ends.log_end).collect()));
        }

        if !copies.is_empty() {
            self.cx.submit(LinkCommand::FinishPromotion { copies }).await;
        }
        Some(())
    }

    async fn finish_planned(&mut self, image: &Image, promoting: &[Copied]) -> Option<()> {
        let mut copies = Vec::new();
        for copied in promoting {
            let all = self.settled_ends(image, copied).await?;
            let is_equal = self.equals_source(image, copied, &all).await?;
            if !is_equal && self.cx.mutation != Some(Mutation::PromotesWithoutComparison) {
                let copies = promoting.iter().map(Copied::reference).collect();
                self.cx.submit(LinkCommand::CancelPromotion { copies, reason: "the source differs".to_owned() }).await;
                return None;
            }
            copies.push((copied.reference(), all.iter().map(|ends| ends.log_end).collect()));
        }

        if !copies.is_empty() {
            self.copy_offset(image, promoting).await?;
            self.cx.submit(LinkCommand::FinishPromotion { copies }).await;
        }
        Some(())
    }

    async fn equals_source(&self, image: &Image, copied: &Copied, all: &[Ends]) -> Option<bool> {
        let source_id = copied.copy.source_id;
        if image.topic_by_id(&source_id).is_none_or(|source| source.partitions.len() != all.len()) {
            return Some(false);
        }

        for (index, own) in (0..).zip(all) {
            let source = self.cx.ends(image, (source_id, index)).await?;
            if source.last_stable != own.log_end || source.high_watermark != own.log_end || own.start < source.start {
                return Some(false);
            }
            if !self.cx.confirms_leader(image, (source_id, index)).await {
                return None;
            }
        }
        Some(true)
    }

    /// `None` if the outcome is unknown.
    async fn copy_offset(&mut self, image: &Image, copies: &[Copied]) -> Option<()> {
        let Some(copied) = copies.iter().find(|copied| original(&copied.topic.name) == SHARED) else { return Some(()) };

        let fetch = OffsetRequest::fetch(GROUP, SHARED, copied.copy.source_id);
        let mut offset = self.ask_coordinator(image, fetch).await?;
        if copied.copy.state == CopyState::Copying && self.cx.mutation != Some(Mutation::CopiesOffsetsEarly) {
            let progress = self.progress(image).await?;
            offset = self.barrier.advance((copied.topic.id, offset), &progress).filter(|it| it.0 == copied.topic.id)?.1;
        }
        let high_watermark = self.cx.ends(image, (copied.topic.id, 0)).await?.high_watermark;

        let has_moved = self.source_offset.is_some_and(|last| last != offset);
        let capped = offset.min(high_watermark);
        if !has_moved && self.committed == Some((copied.reference(), capped)) {
            return Some(());
        }

        let here = OffsetRequest::fetch(GROUP, &copied.topic.name, copied.topic.id);
        if self.cx.mutation == Some(Mutation::KeepsTrialRuns)
            && self.ask_coordinator(image, here.clone()).await? > high_watermark
        {
            return Some(());
        }

        self.committed = None;
        let commit = OffsetRequest {
            commit: Some(capped),
            leader_epoch: if has_moved { MOVED_OFFSET_EPOCH } else { COPIED_OFFSET_EPOCH },
            ..here
        };
        self.ask_coordinator(image, commit).await?;

        self.source_offset = Some(offset);
        self.committed = Some((copied.reference(), capped));
        Some(())
    }

    /// Of partition 0 of each copy, which has the group's input or its results.
    async fn progress(&self, image: &Image) -> Option<BTreeMap<Tp, PartitionProgress>> {
        let mut all = BTreeMap::new();
        for (name, _) in COPIES {
            let topic = image.topic(name)?;
            let source = (topic.copy.as_ref()?.source_id, 0);

            let source_end = self.cx.ends(image, source).await.map(|ends| ends.high_watermark);
            if !self.cx.confirms_leader(image, source).await {
                return None;
            }
            let copied_stable = self.cx.ends(image, (topic.id, 0)).await.map(|ends| ends.last_stable);
            all.insert((topic.id, 0), PartitionProgress { source_end, copied_stable });
        }
        Some(all)
    }

    async fn ask_coordinator(&self, image: &Image, request: OffsetRequest) -> Option<i64> {
        match self.cx.call(Addr::Node(coordinator(image)?), Request::Group(request)).await? {
            Response::Group { result, .. } => result.ok(),
            _ => None,
        }
    }
}
