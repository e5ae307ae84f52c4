//! KCL applications and event source mappings, as every broker describes them, with or without `aws.listeners`.

use millrace_leases::LeaseCoordinator;
use millrace_metadata::{ErrorCode, Image};
use millrace_wire::extensions::AwsConsumer;

/// Reads the stored formats of the AWS front ends.
pub trait AwsConsumers: Send + Sync {
    /// # Errors
    /// This broker does not lead the lease tables, or is loading them.
    fn applications(
        &self,
        image: &Image,
        leases: &LeaseCoordinator,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<AwsConsumer>, ErrorCode>;

    /// Each with the group name in its ACLs. With a `name`, only that one.
    fn mappings(&self, image: &Image, name: Option<&str>) -> Vec<(String, AwsConsumer)>;

    /// A mapping's error for a user who may not read its source.
    fn redact(&self, _error: &str) -> String {
        "the mapping fails".to_owned()
    }

    /// The partition and the lowest hash key of each open shard. `None` if the topic is not a Kinesis stream.
    fn starting_hash_keys(&self, image: &Image, topic: &str) -> Option<Vec<(i32, u128)>>;
}
