//! Collects the high watermarks of all leaders.
//!
//! ```text
//! pause commits everywhere ─▶ barrier: the image ─▶ each leader reads its high watermarks, and resumes
//! ```
//! Each leader of the image was paused from before the barrier until it read, so all report the state at the barrier.
//! Only a report in the image's leader epoch counts.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::CallError;
use millrace_log::PartitionKey;
use millrace_metadata::names::{SCHEMAS, TRANSACTION_STATE, is_internal};
use millrace_metadata::{Command, Image, NodeId, TopicId};
use millrace_tiering::cut::{self, Ends, Spoiled};
use millrace_wire::extensions::{CutPosition, TieringCutRequest};
use tokio::time::timeout;

use crate::Broker;
use crate::backup::{SNAPSHOT_PAUSE_MS_MAX, run_snapshot_step};
use crate::peers::Lane;

/// The limit of a pause. It doubles, up to [`SNAPSHOT_PAUSE_MS_MAX`], while that is too short for the cluster.
const MIN_PAUSE_MS: i32 = 250;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why there is no consistent cut. A broker that may have paused its commits resumes by itself.
#[derive(Debug, thiserror::Error)]
pub enum CutError {
    #[error("the active controller did not respond")]
    NoController,
    #[error("broker {0}: {1}")]
    Broker(NodeId, CallError),
    #[error("the cut took over {0:?}")]
    TimedOut(Duration),
    #[error("the first transaction began during the cut")]
    FirstTransaction,
    #[error("{SCHEMAS} was created or deleted during the cut")]
    SchemasReplaced,
    #[error(transparent)]
    Unusable(#[from] Spoiled),
}

pub struct Positions {
    /// It is older than the ends, so its heads and the offsets in its documents do not exceed them.
    pub image: Arc<Image>,
    pub ends: Ends,
    /// Wall-clock time.
    pub time_ms: i64,
}

pub struct Coordinator {
    broker: Arc<Broker>,
    pause_ms: i32,
}

impl Coordinator {
    pub fn new(broker: Arc<Broker>) -> Coordinator {
        Coordinator { broker, pause_ms: MIN_PAUSE_MS }
    }

    /// The positions of the brokers that respond, each from another instant.
    pub async fn latest(&self) -> Positions {
        let image = self.broker.image();
        let time_ms = self.broker.clock.now_ms();
        let (ends, _) = self.report(&image, &live_brokers(&image), TieringCutRequest::default()).await;
        Positions { image, ends, time_ms }
    }

    /// Asks all brokers for a round of uploads. One that misses this keeps its schedule.
    pub async fn request_uploads(&self) {
        let request = TieringCutRequest { id: TieringCutRequest::UPLOAD_NOW, ..TieringCutRequest::default() };
        join_all(live_brokers(&self.broker.image()).iter().map(|node| self.call(*node, &request))).await;
    }

    /// Where the last transaction ends, in the partitions whose leaders in `image` respond.
    pub async fn transaction_ends(&self, image: &Image) -> Ends {
        let request = TieringCutRequest { id: TieringCutRequest::TRANSACTION_ENDS, ..TieringCutRequest::default() };
        self.report(image, &live_brokers(image), request).await.0
    }

    /// The partitions without one of the `ends`, and how far groups have read each on the brokers that respond.
    pub async fn unreported(&self, image: &Image, ends: &Ends) -> Ends {
        let mut consumed: Ends = cut::unreported(image, ends).into_iter().map(|key| (key, 0)).collect();
        if consumed.is_empty() {
            return consumed;
        }

        let request = TieringCutRequest {
            id: TieringCutRequest::CONSUMED_ENDS,
            metadata_index: image.index.cast_signed(),
            ..TieringCutRequest::default()
        };
        let responses =
            join_all(live_brokers(&self.broker.image()).iter().map(|node| self.call(*node, &request))).await;
        for position in responses.into_iter().flatten().flatten() {
            let key = image.topic_id(&position.topic).map(|topic| (topic, position.partition));
            if let Some(key) = key.filter(|key| consumed.contains_key(key)) {
                cut::note_consumed(&mut consumed, key, position.high_watermark);
            }
        }
        consumed
    }

    /// Positions at which no marker or committed offset lacks its records.
    pub async fn consistent(&mut self) -> Result<Positions, CutError> {
        let image = self.current_image().await?;
        let time_ms = self.broker.clock.now_ms();
        let brokers = live_brokers(&image);

        // This also keeps the others from pausing for a broker that is down.
        let (first, outcome) = self.report(&image, &brokers, TieringCutRequest::default()).await;
        outcome?;
        if has_transactions(&image) {
            return self.in_pause(&brokers).await;
        }

        // The internal topics have offsets into the others, so their positions must be the earlier ones.
        let (mut ends, outcome) = self.report(&image, &brokers, TieringCutRequest::default()).await;
        outcome?;
        ends.retain(|(topic, _), _| !is_internal_topic(&image, *topic));
        ends.extend(first.into_iter().filter(|((topic, _), _)| is_internal_topic(&image, *topic)));

        // Records have ids of schemas, so that topic's position must be the latest.
        if let Some(schemas) = image.topic_id(SCHEMAS) {
            let (last, outcome) = self.report(&image, &brokers, TieringCutRequest::default()).await;
            outcome?;
            ends.extend(last.into_iter().filter(|((topic, _), _)| *topic == schemas));
        }

        let later = self.current_image().await?;
        if has_transactions(&later) {
            return Err(CutError::FirstTransaction);
        }
        if later.topic_id(SCHEMAS) != image.topic_id(SCHEMAS) {
            return Err(CutError::SchemasReplaced);
        }
        Ok(Positions { image, ends, time_ms })
    }

    async fn in_pause(&mut self, brokers: &[NodeId]) -> Result<Positions, CutError> {
        let step = TieringCutRequest { id: rand::random(), ..TieringCutRequest::default() };
        let limit = Duration::from_millis(self.pause_ms.unsigned_abs().into());
        let started = std::time::Instant::now();

        let pause = async {
            let request = TieringCutRequest { pause_ms: self.pause_ms, ..step.clone() };
            for paused in join_all(brokers.iter().map(|node| self.call(*node, &request))).await {
                paused?;
            }
            self.current_image().await
        };
        let image = timeout(limit, pause).await.unwrap_or(Err(CutError::TimedOut(limit)));
        let time_ms = self.broker.clock.now_ms();

        let positions = match image {
            Ok(image) => {
                let (ends, outcome) = self.report(&image, brokers, TieringCutRequest { is_paused: true, ..step }).await;
                outcome.map(|()| Positions { image, ends, time_ms })
            }
            Err(why) => {
                // A broker that misses this resumes by itself.
                join_all(brokers.iter().map(|node| self.call(*node, &step))).await;
                Err(why)
            }
        };

        let elapsed = started.elapsed();
        if positions.is_err() && elapsed >= limit {
            self.pause_ms = (self.pause_ms * 2).min(SNAPSHOT_PAUSE_MS_MAX);
        } else if positions.is_ok() && elapsed < limit / 4 {
            self.pause_ms = (self.pause_ms / 2).max(MIN_PAUSE_MS);
        }
        positions
    }

    async fn current_image(&self) -> Result<Arc<Image>, CutError> {
        match timeout(RESPONSE_TIMEOUT, self.broker.submit_and_apply(Command::BARRIER)).await {
            Ok(Ok(_)) => Ok(self.broker.image()),
            Ok(Err(_)) | Err(_) => Err(CutError::NoController),
        }
    }

    /// Returns the ends that the leaders of `image` reported, and the failure of any broker.
    async fn report(&self, image: &Image, brokers: &[NodeId], step: TieringCutRequest) -> (Ends, Result<(), CutError>) {
        let request = TieringCutRequest { metadata_index: image.index.cast_signed(), ..step };
        let responses = join_all(brokers.iter().map(|node| self.call(*node, &request))).await;

        let mut ends = Ends::new();
        let mut outcome = Ok(());
        for (node, response) in brokers.iter().zip(responses) {
            match response {
                Ok(positions) => {
                    ends.extend(positions.iter().filter_map(|position| leader_end(image, *node, position)));
                }
                Err(why) => outcome = Err(why),
            }
        }
        (ends, outcome)
    }

    async fn call(&self, node: NodeId, request: &TieringCutRequest) -> Result<Vec<CutPosition>, CutError> {
        let exchange = async {
            if node == self.broker.node_id {
                return run_snapshot_step(&self.broker, request)
                    .await
                    .map_err(|error| CallError::Indeterminate(error.message));
            }

            let response =
                self.broker.send_to_peer(node, Lane::Backup, |peer| async move { peer.send(request).await }).await?;
            if response.error_code == 0 {
                Ok(response.positions)
            } else {
                Err(CallError::Indeterminate(response.error_message.unwrap_or_default()))
            }
        };

        let response = timeout(RESPONSE_TIMEOUT, exchange).await;
        let response = response
            .unwrap_or_else(|_| Err(CallError::Indeterminate(format!("no response within {RESPONSE_TIMEOUT:?}"))));
        response.map_err(|error| CutError::Broker(node, error))
    }
}

/// `None` unless `node` leads the partition in `image`, in the reported epoch.
fn leader_end(image: &Image, node: NodeId, position: &CutPosition) -> Option<(PartitionKey, i64)> {
    let topic = image.topic(&position.topic)?;
    let partition = topic.partition(position.partition)?;
    let is_leader = partition.leader == node && partition.leader_epoch == position.leader_epoch;
    is_leader.then_some(((topic.id, position.partition), position.high_watermark))
}

fn is_internal_topic(image: &Image, topic: TopicId) -> bool {
    image.topic_name(&topic).is_some_and(is_internal)
}

fn live_brokers(image: &Image) -> Vec<NodeId> {
    image.live_brokers().map(|broker| broker.id).collect()
}

/// Whether a restore could tear a transaction.
pub fn has_transactions(image: &Image) -> bool {
    image.tiering().has_topics() && image.topic(TRANSACTION_STATE).is_some()
}
