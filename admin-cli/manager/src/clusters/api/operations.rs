//! Describes and lists a cluster's operations.

use millrace_aws::Call;
use serde_json::{Value, json};

use crate::clusters::operation::Operation;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::Spec;
use crate::error::{Error, Result};
use crate::rest::{self, merge, time};

type View = fn(&Cluster, &Operation) -> Value;

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    one(clusters, call, view)
}

pub fn describe_v2(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    one(clusters, call, |cluster, operation| {
        merge(summary_v2(cluster, operation), json!({"provisioned": details(operation)}))
    })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    all(clusters, call, view)
}

pub fn list_v2(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    all(clusters, call, summary_v2)
}

fn one(clusters: &Clusters, call: &Call, view: View) -> Result<Value> {
    let arn = call.label("arn");
    let found = clusters.store.named_in(arn).and_then(|cluster| {
        cluster.operations.iter().find(|operation| operation.arn == arn).map(|operation| view(&cluster, operation))
    });
    Ok(
        json!({"clusterOperationInfo": found.ok_or_else(|| Error::NotFound(format!("operation {arn:.300} does not exist")))?}),
    )
}

/// Newest first.
fn all(clusters: &Clusters, call: &Call, view: View) -> Result<Value> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let operations = cluster.operations.iter().rev();
    rest::page(
        call,
        "clusterOperationInfoList",
        operations.map(|operation| (!operation.created_ms, view(&cluster, operation))),
    )
}

fn view(cluster: &Cluster, operation: &Operation) -> Value {
    merge(merge(common(cluster, operation), details(operation)), json!({"creationTime": time(operation.created_ms)}))
}

fn summary_v2(cluster: &Cluster, operation: &Operation) -> Value {
    merge(common(cluster, operation), json!({"clusterType": "PROVISIONED", "startTime": time(operation.created_ms)}))
}

fn common(cluster: &Cluster, operation: &Operation) -> Value {
    json!({
        "clusterArn": cluster.meta.arn,
        "endTime": operation.ended_ms.map(time),
        "errorInfo": operation.error.as_ref().map(|cause| json!({"errorCode": "OperationFailed", "errorString": cause})),
        "operationArn": operation.arn,
        "operationState": operation.state(),
        "operationType": operation.kind,
    })
}

fn details(operation: &Operation) -> Value {
    let steps = operation
        .steps
        .iter()
        .map(|step| json!({"stepName": step.action.name(), "stepInfo": {"stepStatus": step.status}}));
    json!({
        "operationSteps": Vec::from_iter(steps),
        "sourceClusterInfo": mutable(&operation.source),
        "targetClusterInfo": mutable(&operation.target),
    })
}

/// MSK's `MutableClusterInfo`.
fn mutable(spec: &Spec) -> Value {
    let fields = json!({
        "brokerEBSVolumeInfo": [{"kafkaBrokerNodeId": "All", "volumeSizeGB": spec.volume_gib()}],
        "instanceType": spec.broker_node_group_info.instance_type,
        "brokerNodeGroupInfo": null,
    });
    merge(json!(spec), fields)
}
