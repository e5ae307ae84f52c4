//! Describes and lists a cluster's operations.

use millrace_aws::Call;
use millrace_aws_model::msk;

use crate::clusters::operation::Operation;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::Spec;
use crate::error::{Error, Result};
use crate::rest::{self, Page, time};

type View<V> = fn(&Cluster, &Operation) -> V;

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterOperationResponse> {
    Ok(msk::DescribeClusterOperationResponse { cluster_operation_info: Some(one(clusters, call, view)?) })
}

pub fn describe_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterOperationV2Response> {
    Ok(msk::DescribeClusterOperationV2Response { cluster_operation_info: Some(one(clusters, call, view_v2)?) })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClusterOperationsResponse> {
    let page = all(clusters, call, view)?;
    Ok(msk::ListClusterOperationsResponse {
        cluster_operation_info_list: Some(page.items),
        next_token: page.next_token,
    })
}

pub fn list_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClusterOperationsV2Response> {
    let page = all(clusters, call, summary_v2)?;
    Ok(msk::ListClusterOperationsV2Response {
        cluster_operation_info_list: Some(page.items),
        next_token: page.next_token,
    })
}

fn one<V>(clusters: &Clusters, call: &Call, view: View<V>) -> Result<V> {
    let arn = call.label("arn");
    let found = clusters.store.named_in(arn).and_then(|cluster| {
        cluster.operations.iter().find(|operation| operation.arn == arn).map(|operation| view(&cluster, operation))
    });
    found.ok_or_else(|| Error::NotFound(format!("operation {arn:.300} does not exist")))
}

/// Newest first.
fn all<V>(clusters: &Clusters, call: &Call, view: View<V>) -> Result<Page<V>> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let operations = cluster.operations.iter().rev();
    rest::page(call, operations.map(|operation| (!operation.created_ms, view(&cluster, operation))))
}

fn view(cluster: &Cluster, operation: &Operation) -> msk::ClusterOperationInfo {
    let summary = summary_v2(cluster, operation);
    let details = details(operation);

    msk::ClusterOperationInfo {
        creation_time: summary.start_time,
        cluster_arn: summary.cluster_arn,
        end_time: summary.end_time,
        error_info: summary.error_info,
        operation_arn: summary.operation_arn,
        operation_state: summary.operation_state,
        operation_type: summary.operation_type,
        operation_steps: details.operation_steps,
        source_cluster_info: details.source_cluster_info,
        target_cluster_info: details.target_cluster_info,
    }
}

fn view_v2(cluster: &Cluster, operation: &Operation) -> msk::ClusterOperationV2 {
    msk::ClusterOperationV2 { provisioned: Some(details(operation)), ..summary_v2(cluster, operation) }
}

fn summary_v2(cluster: &Cluster, operation: &Operation) -> msk::ClusterOperationV2 {
    msk::ClusterOperationV2 {
        cluster_arn: Some(cluster.meta.arn.clone()),
        cluster_type: Some(msk::ClusterType::Provisioned),
        start_time: Some(time(operation.created_ms)),
        end_time: operation.ended_ms.map(time),
        error_info: operation
            .error
            .clone()
            .map(|cause| msk::ErrorInfo { error_code: Some("OperationFailed".into()), error_string: Some(cause) }),
        operation_arn: Some(operation.arn.clone()),
        operation_state: Some(operation.state().into()),
        operation_type: Some(operation.kind.name().into()),
        provisioned: None,
    }
}

fn details(operation: &Operation) -> msk::ClusterOperationV2Provisioned {
    let steps = operation.steps.iter().map(|step| msk::ClusterOperationStep {
        step_name: Some(step.action.name()),
        step_info: Some(msk::ClusterOperationStepInfo { step_status: Some(step.status.name().into()) }),
    });

    msk::ClusterOperationV2Provisioned {
        operation_steps: Some(steps.collect()),
        source_cluster_info: Some(mutable(operation.source.clone())),
        target_cluster_info: Some(mutable(operation.target.clone())),
    }
}

fn mutable(spec: Spec) -> msk::MutableClusterInfo {
    let volume = msk::BrokerEbsVolumeInfo {
        kafka_broker_node_id: "All".into(),
        provisioned_throughput: None,
        volume_size_gb: Some(spec.volume_gib()),
    };

    msk::MutableClusterInfo {
        broker_ebs_volume_info: Some(vec![volume]),
        instance_type: Some(spec.broker_node_group_info.instance_type),
        kafka_version: Some(spec.kafka_version),
        number_of_broker_nodes: Some(spec.number_of_broker_nodes),
        client_authentication: spec.client_authentication.into(),
        configuration_info: spec.configuration_info.map(Into::into),
        encryption_info: spec.encryption_info.into(),
        enhanced_monitoring: spec.enhanced_monitoring,
        open_monitoring: spec.open_monitoring,
        logging_info: spec.logging_info,
        rebalancing: spec.rebalancing,
        storage_mode: spec.storage_mode,
    }
}
