//! Maintenance mode, in which a broker leads a partition only if no other replica can.

use std::collections::BTreeSet;

use millrace_client::{Client, str_bytes};
use millrace_metadata::maintenance::{MAINTENANCE_BROKERS, broker_ids};
use millrace_metadata::{ConfigResource, ErrorCode, ResourceKind};
use millrace_wire::messages::IncrementalAlterConfigsRequest;
use millrace_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

use crate::config_sources::settings;
use crate::error::{Error, Exit, check};

/// The values are the operations on the list of brokers (`AlterConfigOp.OpType`), so concurrent changes do not conflict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Start = 2,
    Stop = 3,
}

/// The brokers in maintenance mode. Empty on Apache Kafka, or if the user lacks DescribeConfigs on the cluster.
pub async fn brokers(client: &Client) -> Result<BTreeSet<i32>, Error> {
    Ok(described_brokers(client).await?.unwrap_or_default())
}

/// `None` if the user lacks DescribeConfigs on the cluster.
pub(crate) async fn described_brokers(client: &Client) -> Result<Option<BTreeSet<i32>>, Error> {
    let cluster = ConfigResource::new(ResourceKind::Broker, "");
    match settings(client, &cluster, &[MAINTENANCE_BROKERS.to_owned()]).await {
        Ok(found) => {
            let values = found.iter().filter(|setting| setting.key == MAINTENANCE_BROKERS);
            Ok(Some(values.filter_map(|setting| setting.value.as_deref()).flat_map(broker_ids).collect()))
        }
        Err(error) if error.exit() == Exit::NotPermitted => Ok(None),
        Err(error) => Err(error),
    }
}

/// Starts or stops the mode. The controller moves the leaders in the same metadata change.
pub async fn change(client: &Client, broker: i32, change: Change, dry_run: bool) -> Result<(), Error> {
    let config = AlterableConfig::default()
        .with_name(str_bytes(MAINTENANCE_BROKERS))
        .with_config_operation(change as i8)
        .with_value(Some(str_bytes(&broker.to_string())));
    let cluster = AlterConfigsResource::default().with_resource_type(ResourceKind::Broker.code());
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![cluster.with_configs(vec![config])])
        .with_validate_only(dry_run);

    for result in &client.mutate(&request).await?.responses {
        if result.error_code == ErrorCode::InvalidConfig.code() {
            return Err(Error::failed(
                "this cluster does not support maintenance mode",
                "Apache Kafka lacks it. In Millrace, the active controller and the broker that the command connects to \
                 must run a later release than 0.2.0; `millrace broker list` shows the releases.",
            ));
        }
        check(&format!("broker {broker}"), result.error_code, result.error_message.as_deref())?;
    }
    Ok(())
}
