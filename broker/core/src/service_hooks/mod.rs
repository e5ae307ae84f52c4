//! What Kafka's APIs need from the layers above. `server` supplies it.

pub mod aws_consumers;
pub mod readiness;
pub mod schema_ids;

use std::sync::{Arc, OnceLock, Weak};

use millrace_link::Links;
use tokio::sync::watch;

use self::aws_consumers::AwsConsumers;
use self::readiness::Readiness;
use self::schema_ids::SchemaIds;

pub struct ServiceHooks {
    pub aws_consumers: Arc<dyn AwsConsumers>,
    /// Set once the broker serves. It is weak, because the registry is a client of this broker.
    pub schema_ids: Arc<OnceLock<Weak<dyn SchemaIds>>>,
    /// As `schema_ids`.
    pub links: Arc<OnceLock<Weak<Links>>>,
    /// Set once the broker serves.
    pub readiness: OnceLock<Arc<dyn Readiness>>,
    /// Why the restart for a configuration revision waits.
    pub restart_waits_for: watch::Sender<Option<String>>,
}
