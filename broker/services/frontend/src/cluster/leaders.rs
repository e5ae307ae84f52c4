//! The connections to partition leaders, and the limit of the reads from each.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_client::pool::Pool;
use millrace_metadata::NodeId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::host::Host;

/// A read returns at least one batch, whose size is unknown beforehand, so reads are bounded by their number.
const MAX_READS_PER_BROKER: usize = 8;

pub struct Leaders {
    pub host: Arc<dyn Host>,
    pub pool: Pool,
    reads: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

impl Leaders {
    pub fn new(host: Arc<dyn Host>) -> Leaders {
        Leaders { host, pool: Pool::for_front_end(), reads: Mutex::default() }
    }

    pub async fn admit_read(&self, broker: NodeId) -> Option<OwnedSemaphorePermit> {
        let reads =
            self.reads.lock().entry(broker).or_insert_with(|| Arc::new(Semaphore::new(MAX_READS_PER_BROKER))).clone();
        reads.acquire_owned().await.ok()
    }
}
