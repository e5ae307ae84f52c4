//! MSK Connect's API. The routes under `/millrace` are extensions for the `millrace` command.

mod capacity;
mod changes;
mod convert;
mod plugins;
mod status;
mod views;
mod worker_configurations;

use millrace_aws::{Api, Call};
use millrace_aws_model::msk::ListTagsForResourceResponse;

use super::service::Connectors;
use crate::error::Result;
use crate::rest::{self, row};

const EXTENSION: &str = "Millrace's own, for the `millrace` command.";

#[rustfmt::skip]
pub static API: Api<Connectors> = Api { signing_name: "kafkaconnect", target_prefix: "", operations: &[
    row!("CreateConnector", "POST /v1/connectors", changes::create),
    row!("UpdateConnector", "PUT /v1/connectors/{arn}", changes::update),
    row!("PauseConnector", "PUT /v1/connectors/{arn}/pause", changes::pause),
    row!("ResumeConnector", "PUT /v1/connectors/{arn}/resume", changes::resume),
    row!("RestartConnector", "POST /v1/connectors/{arn}/restart", changes::restart),
    row!("DeleteConnector", "DELETE /v1/connectors/{arn}", changes::delete),
    row!("DescribeConnector", "GET /v1/connectors/{arn}", views::describe),
    row!("ListConnectors", "GET /v1/connectors", views::list),
    row!("DescribeConnectorOperation", "GET /v1/connectorOperations/{arn}", views::describe_operation),
    row!("ListConnectorOperations", "GET /v1/connectors/{arn}/operations", views::list_operations),
    row!("CreateCustomPlugin", "POST /v1/custom-plugins", plugins::create),
    row!("DescribeCustomPlugin", "GET /v1/custom-plugins/{arn}", plugins::describe),
    row!("ListCustomPlugins", "GET /v1/custom-plugins", plugins::list),
    row!("DeleteCustomPlugin", "DELETE /v1/custom-plugins/{arn}", plugins::delete),
    row!("CreateWorkerConfiguration", "POST /v1/worker-configurations", worker_configurations::create),
    row!("DescribeWorkerConfiguration", "GET /v1/worker-configurations/{arn}", worker_configurations::describe),
    row!("ListWorkerConfigurations", "GET /v1/worker-configurations", worker_configurations::list),
    row!("DeleteWorkerConfiguration", "DELETE /v1/worker-configurations/{arn}", worker_configurations::delete, await),
    row!("ListTagsForResource", "GET /v1/tags/{arn}", tags),
    row!("TagResource", "POST /v1/tags/{arn}", tags),
    row!("UntagResource", "DELETE /v1/tags/{arn}", tags),
    row!("ListConnectorStatus", "GET /millrace/connectors", status::list).note(EXTENSION),
    row!("GetWorkerLog", "GET /millrace/connectors/{arn}/log", status::log, await).note(EXTENSION),
]};

fn tags(connectors: &Connectors, call: &mut Call) -> Result<ListTagsForResourceResponse> {
    match rest::kind(call) {
        "custom-plugin" => rest::tags(&connectors.plugins.0, call),
        "worker-configuration" => rest::tags(&connectors.worker_configurations, call),
        _ => rest::tags(&connectors.store, call),
    }
}
