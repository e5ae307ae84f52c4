//! Starts and polls the link's tasks on one broker.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

use futures::future::LocalBoxFuture;
use millrace_metadata::link::CopyState;
use millrace_replica::{Partition, ReplicaManager};

use super::context::{Context, Copied};
use super::stats::LinkCount;
use super::{LinkPlan, acls, copying, following, promotion};
use crate::mutation::Mutation;
use crate::rpc::Tp;

pub struct LinkTasks {
    pub cx: Rc<Context>,
    /// These work only on the live broker with the lowest id.
    managing: [LocalBoxFuture<'static, ()>; 4],
    /// By partition, leader epoch and version of the copy. Each ends by itself, so a late response still reaches it.
    copying: BTreeMap<(Tp, i32, i32), LocalBoxFuture<'static, ()>>,
    /// The leader epochs in which the copied transactions were aborted.
    aborted: BTreeSet<(Tp, i32)>,
}

impl LinkTasks {
    pub fn start(plan: LinkPlan, mutation: Option<Mutation>, replicas: Arc<ReplicaManager>) -> LinkTasks {
        let cx = Rc::new(Context {
            plan,
            mutation,
            replicas,
            now_ms: Cell::default(),
            slowdown: Cell::new(1),
            image: RefCell::default(),
            source_image: RefCell::default(),
            missing_markers: RefCell::default(),
            unsent: RefCell::default(),
            responses: RefCell::default(),
            tickets: Cell::default(),
            has_changed: Cell::default(),
            failures: RefCell::default(),
            unproven: RefCell::default(),
            stats: RefCell::default(),
            notes: RefCell::default(),
        });

        let managing: [LocalBoxFuture<'static, ()>; 4] = [
            Box::pin(acls::follow_acls(cx.clone())),
            Box::pin(following::follow_topics(cx.clone())),
            Box::pin(following::report_progress(cx.clone())),
            Box::pin(promotion::copy_offsets_and_promote(cx.clone())),
        ];
        LinkTasks { cx, managing, copying: BTreeMap::new(), aborted: BTreeSet::new() }
    }

    /// Runs each task until it waits.
    pub fn poll(&mut self) {
        for copied in Copied::all(&self.cx.image()) {
            for index in copied.indexes() {
                let replica = self.cx.replicas.partition_by_id(&copied.topic.id, index);
                if let Some(led) = replica.ok().filter(|replica| replica.is_leader()) {
                    self.lead(&copied, led);
                }
            }
        }

        let waker = &mut std::task::Context::from_waker(Waker::noop());
        self.copying.retain(|_, task| task.as_mut().poll(waker).is_pending());
        for task in &mut self.managing {
            assert!(task.as_mut().poll(waker).is_pending());
        }
    }

    fn lead(&mut self, copied: &Copied, led: Arc<Partition>) {
        match copied.copy.state {
            CopyState::Copying if self.cx.is_active() => {
                let task = self.copying.entry((led.key(), led.leader_epoch(), copied.copy.version));
                task.or_insert_with(|| Box::pin(copying::run(self.cx.clone(), copied.clone(), led)));
            }
            CopyState::Forcing | CopyState::Promoted => self.abort_transactions(&led),
            CopyState::Copying | CopyState::Failed | CopyState::Promoting => {}
        }
    }

    fn abort_transactions(&mut self, led: &Partition) {
        let leadership = (led.key(), led.leader_epoch());
        if self.aborted.contains(&leadership) || self.cx.mutation == Some(Mutation::PromotesOpenTransactions) {
            return;
        }

        if let Ok(aborted) = led.abort_copied_transactions(self.cx.now_ms.get()) {
            self.aborted.insert(leadership);
            self.cx.count(LinkCount::PromotionAborts, aborted.len() as u64);
        }
        self.cx.has_changed.set(true);
    }
}
