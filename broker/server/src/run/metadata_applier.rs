//! Applies each metadata image in order: configuration, partitions, then groups. Only then is the image published to
//! handlers and waiters.

use std::sync::Arc;

use millrace_config::LiveConfig;
use millrace_groups::{GroupCoordinator, OFFSETS_TOPIC};
use millrace_metadata::{Image, diff};
use millrace_replica::ReplicaManager;
use millrace_security::Authorizer;
use millrace_security::quota::Quotas;
use millrace_security::sasl::{DelegationTokenCache, ScramCredentialCache};
use tokio::sync::watch;

use super::options::group_settings;

/// The components that are updated from the metadata.
pub struct MetadataApplier {
    pub config: Arc<LiveConfig>,
    pub authorizer: Arc<Authorizer>,
    pub scram: Arc<ScramCredentialCache>,
    pub tokens: Arc<DelegationTokenCache>,
    pub quotas: Arc<Quotas>,
    pub replicas: Arc<ReplicaManager>,
    pub groups: GroupCoordinator,
    pub images: watch::Sender<Arc<Image>>,
    pub applied_index: watch::Sender<u64>,
}

impl MetadataApplier {
    /// Runs until the controller link closes.
    pub async fn run(self, mut incoming: watch::Receiver<Arc<Image>>) {
        loop {
            let image = incoming.borrow_and_update().clone();
            self.apply(image).await;
            if incoming.changed().await.is_err() {
                return;
            }
        }
    }

    async fn apply(&self, image: Arc<Image>) {
        let before = self.images.borrow().clone();
        self.config.update(&image);
        if !Arc::ptr_eq(before.acls(), image.acls()) {
            self.authorizer.follow(image.acls().iter());
        }
        self.scram.update(image.scram());
        if !Arc::ptr_eq(before.delegation_tokens(), image.delegation_tokens()) {
            self.tokens.update(image.delegation_tokens());
        }
        if !Arc::ptr_eq(before.quotas(), image.quotas()) {
            self.quotas.update(image.quotas());
        }
        let (replicas, config, target) = (self.replicas.clone(), self.config.clone(), image.clone());
        let applied = tokio::task::spawn_blocking(move || {
            let settings = |topic: &str| Arc::new(config.topic_config(&target, topic));
            replicas.apply(&target, &settings);
        });
        if let Err(error) = applied.await {
            tracing::error!(%error, index = image.index, "failed to apply the metadata to the partitions");
        }
        self.update_group_leadership(&before, &image);
        self.images.send_replace(image.clone());
        self.applied_index.send_replace(image.index);
    }

    /// Loads and unloads group shards to match the leadership of the offsets topic. Leadership comes from the replicas,
    /// which have just applied the image and know whether it refers to this incarnation of the broker.
    fn update_group_leadership(&self, before: &Image, image: &Image) {
        self.groups.configure(group_settings(&self.config.current(), &self.config.topic_config(image, OFFSETS_TOPIC)));
        let topic = image.topic(OFFSETS_TOPIC);
        if let Some(topic) = topic {
            self.groups.set_partitions(topic.partitions.len() as i32);
        }
        let recreated = before.topic_id(OFFSETS_TOPIC) != image.topic_id(OFFSETS_TOPIC);
        let leads = |index: i32| self.replicas.partition(OFFSETS_TOPIC, index).ok()?.led_since();
        for (index, since) in self.groups.leader_epochs() {
            if recreated || leads(index) != Some(since) {
                self.groups.on_resignation(index);
            }
        }
        for index in 0..topic.map_or(0, |topic| topic.partitions.len() as i32) {
            if let Some(since) = leads(index) {
                self.groups.on_election(index, since);
            }
        }
        let gone = |id| before.topic_name(id).filter(|name| image.topic(name).is_none()).map(str::to_owned);
        let deleted: Vec<String> = diff::topics(before, image).removed.iter().filter_map(gone).collect();
        if !deleted.is_empty() {
            self.groups.topics_deleted(deleted);
        }
    }
}
