//! Lets a broker describe the consumers of the AWS front ends, whether or not it runs those.

use millrace_client::admin::status_text::MappingCode;
use millrace_core::service_hooks::aws_consumers::AwsConsumers;
use millrace_leases::LeaseCoordinator;
use millrace_metadata::{ErrorCode, Image};
use millrace_wire::extensions::AwsConsumer;

pub struct StoredConsumers;

impl AwsConsumers for StoredConsumers {
    fn applications(
        &self,
        image: &Image,
        leases: &LeaseCoordinator,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<AwsConsumer>, ErrorCode> {
        millrace_dynamodb::applications(image, leases, is_wanted)
    }

    fn mappings(&self, image: &Image, name: Option<&str>) -> Vec<(String, AwsConsumer)> {
        millrace_lambda::mappings(image, name)
    }

    fn redact(&self, error: &str) -> String {
        MappingCode::redact(error)
    }

    fn starting_hash_keys(&self, image: &Image, topic: &str) -> Option<Vec<(i32, u128)>> {
        let shards = millrace_kinesis::StreamSummary::of(image, topic)?.open_shards;
        Some(shards.iter().filter_map(|shard| Some((shard.partition?, shard.low))).collect())
    }
}
