//! The cluster as a front end sees it: the metadata, documents, and every partition through its leader.
//!
//! Requests run with the broker's rights, so a handler must authorize its caller first.

mod documents;
mod error;
mod groups;
mod leaders;
mod route;
mod streams;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use millrace_metadata::command::{DocumentChange, NewTopic};
use millrace_metadata::config::BrokerDefaults;
use millrace_metadata::operation::ReplicaLocation;
use millrace_metadata::{Command, Image, NodeId, Reply, TopicImage};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

pub use self::documents::{delete, load, parse, put};
pub use self::error::ClusterError;
use self::leaders::Leaders;
pub use self::route::Route;
pub use self::streams::RETENTION_CONFIG;
use crate::host::Host;

/// How long a request waits for a leader election, for resharding or for the bucket. SDKs time out after 30 s or more.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_BACKOFF: Duration = Duration::from_millis(25);
/// Without a controller, requests are served from the local metadata after this long.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Cluster {
    host: Arc<dyn Host>,
    images: watch::Receiver<Arc<Image>>,
    leaders: Arc<Leaders>,
    replication_factor: usize,
    min_replicas: usize,
    read_limit: Option<Arc<Semaphore>>,
}

impl Cluster {
    pub fn with_host(host: Arc<dyn Host>, replication_factor: usize) -> Cluster {
        Cluster {
            images: host.images(),
            leaders: Arc::new(Leaders::new(host.clone())),
            host,
            replication_factor,
            min_replicas: 1,
            read_limit: None,
        }
    }

    /// A handle that, with its clones, has at most `reads` large responses in flight. Waits for the bucket do not count.
    #[must_use]
    pub fn with_read_limit(&self, reads: usize) -> Cluster {
        Cluster { read_limit: Some(Arc::new(Semaphore::new(reads))), ..self.clone() }
    }

    /// A handle that counts on at least this many brokers for a new topic, so that its creation fails while the cluster is
    /// still starting.
    #[must_use]
    pub fn with_min_replicas(self, min_replicas: usize) -> Cluster {
        Cluster { min_replicas, ..self }
    }

    /// This broker.
    pub fn node_id(&self) -> NodeId {
        self.host.id()
    }

    pub fn image(&self) -> Arc<Image> {
        self.images.borrow().clone()
    }

    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.images.clone()
    }

    /// An image that includes what other brokers have acknowledged, unless no controller responds.
    pub fn current_image(&self) -> BoxFuture<'_, Arc<Image>> {
        Box::pin(async move {
            let _ = timeout(SYNC_TIMEOUT, self.host.submit(Command::BARRIER)).await;
            self.image()
        })
    }

    /// See [`Host::topic_defaults`].
    pub fn topic_defaults(&self) -> BrokerDefaults {
        self.host.topic_defaults()
    }

    /// See [`Host::confirm_current`].
    pub async fn confirm_current(&self) {
        self.host.confirm_current().await;
    }

    /// Returns once [`Cluster::image`] shows the result.
    pub async fn submit(&self, command: Command) -> Result<Reply, ClusterError> {
        Ok(self.host.submit(command).await?)
    }

    /// Applies all changes, from [`put`] and [`delete`], or none.
    pub fn alter(&self, changes: Vec<DocumentChange>) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            millrace_metadata::features::require_documents(&self.image())?;
            match self.submit(Command::AlterDocuments { changes }).await? {
                Reply::AlterDocuments(result) => Ok(result?),
                _ => Err(ClusterError::Indeterminate("the controller's reply is for another command".to_owned())),
            }
        })
    }

    /// A topic with `aws.replication.factor` replicas, or one on each broker if there are fewer.
    pub fn new_topic(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> NewTopic {
        let image = self.image();
        let is_drained = |broker| image.drained().contains(&ReplicaLocation { broker, dir: None });
        let brokers = image.brokers().filter(|broker| !is_drained(broker.id)).count();
        let factor =
            i16::try_from(self.replication_factor.min(brokers.max(self.min_replicas)).max(1)).unwrap_or(i16::MAX);
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
        NewTopic { configs, ..NewTopic::new(name, partitions, factor) }
    }

    /// The partition's leader according to `topic`.
    pub fn route(&self, topic: &Arc<TopicImage>, partition: i32) -> Route {
        Route { leaders: self.leaders.clone(), read_limit: self.read_limit.clone(), topic: topic.clone(), partition }
    }

    /// The last stable offsets, with one request to each leader. Partitions that fail are omitted, so that the caller reads
    /// them and gets their errors.
    pub async fn stable_ends(&self, topic: &Arc<TopicImage>, partitions: &[i32]) -> BTreeMap<i32, i64> {
        let mut by_leader: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        for &partition in partitions {
            by_leader.entry(topic.partition(partition).map(|state| state.leader)).or_default().push(partition);
        }

        let requests = by_leader.into_values().map(|led| async move {
            let route = self.route(topic, led[0]);
            let sent = route.send(ClusterError::Retriable, |leader| {
                Box::pin(async move { leader.connection.stable_ends(leader.topic, &led).await })
            });
            timeout(SYNC_TIMEOUT, sent).await.ok()?.ok()?.ok()
        });
        join_all(requests).await.into_iter().flatten().flatten().collect()
    }

    /// Starts the retries of one request.
    pub fn retries(&self) -> Retries {
        let mut images = self.images();
        images.mark_unchanged();
        Retries { images, deadline: Instant::now() + RETRY_TIMEOUT }
    }

    /// Runs `attempt` on the latest image until it does not fail with [`ClusterError::Retriable`], for at most 15 s.
    pub async fn retry<T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        mut attempt: impl FnMut(Arc<Image>) -> F,
    ) -> Result<T, ClusterError> {
        let mut retries = self.retries();
        loop {
            match attempt(self.image()).await {
                Err(ClusterError::Retriable(_)) if retries.wait().await => {}
                result => return result,
            }
        }
    }
}

pub struct Retries {
    images: watch::Receiver<Arc<Image>>,
    deadline: Instant,
}

impl Retries {
    /// Waits for new metadata or for a short backoff. False once the request must give up.
    pub async fn wait(&mut self) -> bool {
        let is_running = !matches!(timeout(RETRY_BACKOFF, self.images.changed()).await, Ok(Err(_)));
        is_running && Instant::now() < self.deadline
    }
}
