//! DynamoDB's API for the KCL's lease tables.

use std::sync::Arc;

use millrace_config::BrokerConfig;
use millrace_dynamodb::{API, DynamoDb};
use millrace_metadata::names::LEASE_TABLES;

use crate::error::StartError;
use crate::services::context::Context;
use crate::services::service::{Description, Health, Service};

#[derive(Default)]
pub struct Entry(Option<Arc<DynamoDb>>);

impl Service for Entry {
    fn describe(&self) -> Description {
        Description { name: "lease tables", settings: &[], reserved_topics: &[LEASE_TABLES] }
    }

    fn start(&mut self, cx: &mut Context<'_>) -> Result<(), StartError> {
        let Some(aws) = &mut cx.aws else { return Ok(()) };

        let dynamodb = DynamoDb::with_volumes(aws.cluster.clone(), min_lease_replicas(&cx.config), aws.volumes);

        aws.apis.push(API.serve(&dynamodb));
        self.0 = Some(dynamodb);
        Ok(())
    }

    fn health(&self) -> Health {
        Health::running_if(self.0.is_some())
    }
}

/// As for `__consumer_offsets`, only a node that is the only controller does not wait for further brokers.
fn min_lease_replicas(config: &BrokerConfig) -> i16 {
    let wanted = i16::try_from(config.aws.replication_factor).unwrap_or(i16::MAX);
    if config.is_only_controller() { 1 } else { wanted.min(config.groups.offsets_replication_factor) }
}
