//! The connections of one broker to other systems.

use std::sync::Arc;

use millrace_metadata::NodeId;

use crate::buckets::Buckets;
use crate::function::Invoker;
use crate::outbound::Outbound;
use crate::settings::Settings;

/// Cheap to clone.
#[derive(Clone)]
pub struct Outputs {
    pub outbound: Arc<Outbound>,
    pub buckets: Arc<Buckets>,
    pub functions: Arc<Invoker>,
}

impl Outputs {
    /// # Errors
    /// The `AWS_*` environment variables are inconsistent.
    pub fn new(settings: Settings, node_id: NodeId) -> Result<Outputs, String> {
        let outbound = Arc::new(Outbound::new(settings)?);
        let buckets = Arc::new(Buckets::new(outbound.clone(), node_id));
        Ok(Outputs { buckets, functions: Arc::new(Invoker::new(outbound.clone())), outbound })
    }
}
