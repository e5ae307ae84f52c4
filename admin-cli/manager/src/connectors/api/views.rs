//! Describes and lists connectors and their operations.

use millrace_aws::Call;
use millrace_aws_model::connect::{
    self, DescribeConnectorOperationResponse, DescribeConnectorResponse, StateDescription,
};

use super::capacity;
use crate::connectors::record::{Connector, Operation};
use crate::connectors::service::Connectors;
use crate::connectors::spec::Setup;
use crate::error::{Error, Result};
use crate::rest::{self, time};
use crate::secrets::mask;
use crate::settings::Settings;

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<DescribeConnectorResponse> {
    let connector = connectors.store.find(call.label("arn"))?;
    Ok(DescribeConnectorResponse {
        connector_configuration: Some(shown(call, &connector.setup.configuration).0),
        state_description: connector.detail().map(|message| StateDescription {
            code: Some(connector.state().to_string()),
            message: Some(message.into()),
        }),
        ..summary(&connector)
    })
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<connect::ListConnectorsResponse> {
    let page = rest::list(&connectors.store, call, "connectorNamePrefix", summary)?;
    Ok(connect::ListConnectorsResponse { connectors: Some(page.items), next_token: page.next_token })
}

pub fn describe_operation(connectors: &Connectors, call: &mut Call) -> Result<DescribeConnectorOperationResponse> {
    let arn = call.label("arn");
    let missing = || Error::NotFound(format!("operation {arn:.300} does not exist"));
    let connector = connectors.store.named_in(arn).ok_or_else(missing)?;
    let operation = connector.operations.iter().find(|operation| operation.arn == arn).ok_or_else(missing)?;

    Ok(DescribeConnectorOperationResponse {
        connector_arn: Some(connector.meta.arn.clone()),
        error_info: operation
            .error
            .clone()
            .map(|message| StateDescription { code: Some("OperationFailed".into()), message: Some(message) }),
        origin_connector_configuration: Some(shown(call, &operation.origin.configuration).0),
        origin_worker_setting: Some(worker_setting(&operation.origin)),
        target_connector_configuration: Some(shown(call, &operation.target.configuration).0),
        target_worker_setting: Some(worker_setting(&operation.target)),
        ..operation_summary(operation)
    })
}

/// Newest first.
pub fn list_operations(connectors: &Connectors, call: &mut Call) -> Result<connect::ListConnectorOperationsResponse> {
    let connector = connectors.store.find(call.label("arn"))?;
    let operations = connector.operations.iter().rev();
    let page = rest::page(call, operations.map(|operation| (!operation.created_ms, operation_summary(operation))))?;
    Ok(connect::ListConnectorOperationsResponse { connector_operations: Some(page.items), next_token: page.next_token })
}

/// Terraform compares a description with what it sent. A user who may create a connector can read every secret through
/// that connector anyway.
fn shown(call: &Call, configuration: &Settings) -> Settings {
    if call.would_allow("CreateConnector", "*") { configuration.clone() } else { mask(configuration) }
}

fn summary(connector: &Connector) -> DescribeConnectorResponse {
    let target = connector.target.clone();
    let workers = worker_setting(&connector.setup);

    DescribeConnectorResponse {
        connector_arn: Some(connector.meta.arn.clone()),
        connector_name: Some(connector.meta.name.clone()),
        connector_state: Some(connector.state()),
        creation_time: Some(time(connector.meta.created_ms)),
        current_version: Some(connector.meta.version.clone()),
        kafka_cluster: Some(target.kafka_cluster.into()),
        kafka_cluster_client_authentication: Some(connect::KafkaClusterClientAuthentication {
            authentication_type: target.kafka_cluster_client_authentication.authentication_type,
        }),
        kafka_cluster_encryption_in_transit: Some(connect::KafkaClusterEncryptionInTransit {
            encryption_type: target.kafka_cluster_encryption_in_transit.encryption_type,
        }),
        kafka_connect_version: Some(target.kafka_connect_version),
        connector_description: target.connector_description,
        log_delivery: target.log_delivery,
        network_type: target.network_type,
        service_execution_role_arn: target.service_execution_role_arn,
        capacity: workers.capacity,
        plugins: workers.plugins,
        worker_configuration: workers.worker_configuration,
        connector_configuration: None,
        state_description: None,
    }
}

fn worker_setting(setup: &Setup) -> connect::WorkerSetting {
    connect::WorkerSetting {
        capacity: Some(capacity::view(setup)),
        plugins: Some(setup.worker.plugins.iter().cloned().map(Into::into).collect()),
        worker_configuration: setup.worker.configuration.clone().map(Into::into),
    }
}

fn operation_summary(operation: &Operation) -> DescribeConnectorOperationResponse {
    DescribeConnectorOperationResponse {
        connector_operation_arn: Some(operation.arn.clone()),
        connector_operation_state: Some(operation.state()),
        connector_operation_type: Some(operation.type_name().into()),
        creation_time: Some(time(operation.created_ms)),
        end_time: operation.ended_ms.map(time),
        ..Default::default()
    }
}
