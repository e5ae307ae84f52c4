//! Describes and lists connectors and their operations.

use millrace_aws::Call;
use serde_json::{Value, json};

use crate::connectors::record::{Connector, Operation};
use crate::connectors::service::Connectors;
use crate::connectors::spec::Setup;
use crate::error::{Error, Result};
use crate::rest::{self, merge, time};
use crate::secrets::mask;
use crate::settings::Settings;

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let connector = connectors.store.find(call.label("arn"))?;
    let details = json!({
        "connectorConfiguration": shown(call, &connector.setup.configuration),
        "stateDescription": connector.detail().map(|message| json!({"code": connector.state(), "message": message})),
    });
    Ok(merge(summary(&connector), details))
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    rest::list(&connectors.store, call, ("connectors", "connectorNamePrefix"), summary)
}

pub fn describe_operation(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let arn = call.label("arn");
    let missing = || Error::NotFound(format!("operation {arn:.300} does not exist"));
    let connector = connectors.store.named_in(arn).ok_or_else(missing)?;
    let operation = connector.operations.iter().find(|operation| operation.arn == arn).ok_or_else(missing)?;

    let details = json!({
        "connectorArn": connector.meta.arn,
        "errorInfo": operation.error.as_ref().map(|message| json!({"code": "OperationFailed", "message": message})),
        "originConnectorConfiguration": shown(call, &operation.origin.configuration),
        "originWorkerSetting": worker_setting(&operation.origin),
        "targetConnectorConfiguration": shown(call, &operation.target.configuration),
        "targetWorkerSetting": worker_setting(&operation.target),
    });

    Ok(merge(operation_summary(operation), details))
}

/// Newest first.
pub fn list_operations(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let connector = connectors.store.find(call.label("arn"))?;
    let operations = connector.operations.iter().rev();
    rest::page(
        call,
        "connectorOperations",
        operations.map(|operation| (!operation.created_ms, operation_summary(operation))),
    )
}

/// Terraform compares a description with what it sent. A user who may create a connector can read every secret through
/// that connector anyway.
fn shown(call: &Call, configuration: &Settings) -> Settings {
    if call.would_allow("CreateConnector", "*") { configuration.clone() } else { mask(configuration) }
}

fn summary(connector: &Connector) -> Value {
    let identity = json!({
        "connectorArn": connector.meta.arn,
        "connectorName": connector.meta.name,
        "connectorState": connector.state(),
        "creationTime": time(connector.meta.created_ms),
        "currentVersion": connector.meta.version,
    });
    merge(merge(identity, json!(connector.target)), worker_setting(&connector.setup))
}

fn worker_setting(setup: &Setup) -> Value {
    json!({
        "capacity": {"provisionedCapacity": {"mcuCount": setup.worker.mcu_count, "workerCount": setup.worker_count}},
        "plugins": setup.worker.plugins,
        "workerConfiguration": setup.worker.configuration,
    })
}

fn operation_summary(operation: &Operation) -> Value {
    json!({
        "connectorOperationArn": operation.arn,
        "connectorOperationState": operation.state(),
        "connectorOperationType": operation.type_name(),
        "creationTime": time(operation.created_ms),
        "endTime": operation.ended_ms.map(time),
    })
}
