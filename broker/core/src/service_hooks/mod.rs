//! What Kafka's APIs need from the layers above. `server` supplies it.

pub mod aws_consumers;
pub mod schema_ids;

use std::sync::{Arc, OnceLock, Weak};

use millrace_link::Links;

use self::aws_consumers::AwsConsumers;
use self::schema_ids::SchemaIds;

pub struct ServiceHooks {
    pub aws_consumers: Arc<dyn AwsConsumers>,
    /// Set once the broker serves. It is weak, because the registry is a client of this broker.
    pub schema_ids: Arc<OnceLock<Weak<dyn SchemaIds>>>,
    /// As `schema_ids`.
    pub links: Arc<OnceLock<Weak<Links>>>,
}
