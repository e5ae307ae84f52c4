//! Delivery streams as the scheduler sees them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use millrace_delivery::scheduler::{Deliveries, Service, is_defined};
use millrace_delivery::tenure::{Owner, Tenure};
use millrace_frontend::cluster::{Cluster, delete};
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;

use super::worker::Worker;
use crate::documents::{PROGRESS, Progress, STAGING, STREAMS};
use crate::service::Firehose;

impl Service for Firehose {
    const DEFINITIONS: &'static str = STREAMS;
    const PROGRESS: &'static str = PROGRESS;
    const TASK: &'static str = "firehose-delivery";

    type Progress = Progress;

    fn owner(progress: &mut Progress) -> &mut Option<Owner> {
        &mut progress.owner
    }

    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn can_deliver(&self) -> bool {
        true
    }

    fn deliver(self: Arc<Self>, name: String, progress: Progress, tenure: Tenure) -> impl Future<Output = ()> + Send {
        async move { Worker::new(self, name, progress, tenure).run().await }.boxed()
    }

    fn maintain(&self, image: &Image, deliveries: &Deliveries) -> Vec<DocumentChange> {
        self.stats.lock().retain(|name, stats| {
            stats.is_owner.store(deliveries.runs_here(name), Ordering::Relaxed);
            is_defined::<Firehose>(image, name)
        });

        let is_used = |key: &str| {
            let (name, id) = key[STAGING.len()..].split_once('/').unwrap_or_default();
            is_defined::<Firehose>(image, name) && deliveries.id(name).is_none_or(|current| current == id)
        };
        let unused = image.documents().under(STAGING).filter(|document| !is_used(&document.key));
        unused.map(|document| delete(&document.key, document.version)).collect()
    }
}
