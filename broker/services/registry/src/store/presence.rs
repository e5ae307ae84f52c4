//! Tells the controller whether this broker serves the registry. It protects `_schemas` while any broker does.

use std::time::Duration;

use millrace_frontend::cluster::{Cluster, ClusterError, delete, put};
use millrace_metadata::document::{ABSENT, REGISTRY_BROKER_PREFIX};
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};

const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Returns once the metadata has it.
pub async fn announce(cluster: &Cluster, is_serving: bool) {
    let has_level =
        cluster.images().wait_for(|image| image.level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS).await.is_ok();

    while has_level && let Err(error) = try_announce(cluster, is_serving).await {
        tracing::debug!(%error, "failed to store that this broker serves the schema registry");
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

async fn try_announce(cluster: &Cluster, is_serving: bool) -> Result<(), ClusterError> {
    let key = format!("{REGISTRY_BROKER_PREFIX}{}", cluster.node_id());
    let change = match cluster.image().documents().get(&key) {
        None if is_serving => put(&key, ABSENT, &())?,
        Some(document) if !is_serving => delete(&key, document.version),
        _ => return Ok(()),
    };
    cluster.alter(vec![change]).await
}
