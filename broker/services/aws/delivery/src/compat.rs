//! Public items of earlier releases.

use std::collections::BTreeMap;

use millrace_frontend::cluster::ClusterError;

use crate::topic::Topic;

impl Topic {
    #[doc(hidden)]
    pub async fn start_offsets(&self, time_ms: Option<i64>) -> Result<BTreeMap<i32, i64>, ClusterError> {
        let positions = self.start_positions(time_ms).await?;
        Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
    }
}
