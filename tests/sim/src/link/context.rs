//! What the link's tasks on one broker share. The world carries their requests, and polls them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use millrace_metadata::link::{CopyRef, LinkCommand, LinkState, TopicCopy};
use millrace_metadata::{Command, Image, TopicImage};
use millrace_replica::ReplicaManager;
use millrace_replica::copy::CopyFailure;

use super::stats::{LinkCount, LinkStats};
use super::{LINK, LinkPlan};
use crate::mutation::Mutation;
use crate::net::Addr;
use crate::rpc::{Ends, LinkRequest, LinkResponse, Query, Request, Response, Tp};

/// A topic that the link has created.
#[derive(Clone)]
pub struct Copied {
    pub topic: Arc<TopicImage>,
    pub copy: Arc<TopicCopy>,
}

impl Copied {
    pub fn all(image: &Image) -> Vec<Copied> {
        image.copies(LINK).map(|(topic, copy)| Copied { topic: topic.clone(), copy: copy.clone() }).collect()
    }

    pub fn reference(&self) -> CopyRef {
        CopyRef { topic: self.topic.id, version: self.copy.version }
    }

    pub fn indexes(&self) -> std::ops::Range<i32> {
        0..self.topic.partitions.len() as i32
    }
}

pub struct Context {
    pub plan: LinkPlan,
    pub mutation: Option<Mutation>,
    pub replicas: Arc<ReplicaManager>,
    pub now_ms: Cell<i64>,
    /// Multiplies each pause. Idle rounds would otherwise take most of the time of a run.
    pub slowdown: Cell<i64>,
    pub image: RefCell<Arc<Image>>,
    /// The image of a random broker, which stands for a Metadata response of the source.
    pub source_image: RefCell<Arc<Image>>,
    /// What each copier last reported.
    pub missing_markers: RefCell<BTreeMap<Tp, Option<i64>>>,
    /// Requests and responses, by ticket.
    pub unsent: RefCell<Vec<(u64, Addr, Request)>>,
    pub responses: RefCell<BTreeMap<u64, Option<Response>>>,
    pub tickets: Cell<u64>,
    /// A task may have changed a replica.
    pub has_changed: Cell<bool>,
    /// With the source's partition, for the checker.
    pub failures: RefCell<Vec<(Tp, CopyFailure)>>,
    /// The copies whose keys a promotion would have to compare, for the checker.
    pub unproven: RefCell<Vec<Tp>>,
    pub stats: RefCell<LinkStats>,
    /// For the trace.
    pub notes: RefCell<Vec<String>>,
}

impl Context {
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    pub fn count(&self, count: LinkCount, number: impl Into<u64>) {
        self.stats.borrow_mut().add(count, number);
    }

    pub async fn sleep(&self, ms: i64) {
        let until_ms = self.now_ms.get() + ms * self.slowdown.get();
        poll_fn(|_| if self.now_ms.get() >= until_ms { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    pub async fn call(&self, to: Addr, request: Request) -> Option<Response> {
        let ticket = self.tickets.replace(self.tickets.get() + 1);
        self.unsent.borrow_mut().push((ticket, to, request));

        poll_fn(|_| self.responses.borrow_mut().remove(&ticket).map_or(Poll::Pending, Poll::Ready)).await
    }

    /// The outcome shows in the metadata.
    pub async fn submit(&self, command: LinkCommand) {
        let command = Command::Link { link: LINK, command, validate_only: false };
        self.call(Addr::Controller, Request::Command(Box::new(command))).await;
    }

    /// Asks the leader that `image` names.
    pub async fn ask(&self, image: &Image, tp: Tp, query: Query) -> Option<LinkResponse> {
        let known = image.partition_by_id(tp).filter(|known| known.has_leader())?;
        let request = LinkRequest { tp, leader_epoch: known.leader_epoch, query };

        match self.call(Addr::Node(known.leader), Request::Link(request)).await? {
            Response::Link(response) => response,
            _ => None,
        }
    }

    /// False while the link is paused.
    pub fn is_active(&self) -> bool {
        self.image().link_by_id(LINK).is_some_and(|link| link.state == LinkState::Active)
    }

    /// Whether no follower in the ISR knows a later leader epoch than `image`. False if one does not respond.
    pub async fn confirms_leader(&self, image: &Image, tp: Tp) -> bool {
        let Some(known) = image.partition_by_id(tp) else { return false };
        let request = LinkRequest { tp, leader_epoch: known.leader_epoch, query: Query::LeaderEpoch };

        for follower in known.isr.iter().filter(|member| **member != known.leader) {
            match self.call(Addr::Node(*follower), Request::Link(request)).await {
                Some(Response::Link(Some(LinkResponse::LeaderEpoch(epoch)))) if epoch <= known.leader_epoch => {}
                _ => return false,
            }
        }
        true
    }

    pub async fn ends(&self, image: &Image, tp: Tp) -> Option<Ends> {
        match self.ask(image, tp, Query::Ends).await? {
            LinkResponse::Ends(ends) => Some(ends),
            _ => None,
        }
    }
}
