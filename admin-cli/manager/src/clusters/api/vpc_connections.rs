//! Creates, describes, lists and deletes VPC connections.

use millrace_aws::Call;
use millrace_aws_model::msk::{self, VpcConnectionState};

use crate::clusters::service::Clusters;
use crate::clusters::vpc_connection::VpcConnection;
use crate::error::{Result, ensure};
use crate::resource::Meta;
use crate::rest::{self, time};

pub fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateVpcConnectionResponse> {
    let input: msk::CreateVpcConnectionRequest = rest::input(call)?;
    let cluster = clusters.store.find(&input.target_cluster_arn)?;
    let is_enabled = cluster.spec.connectivity()?.vpc_listeners().any(|(name, _)| name == input.authentication);
    ensure!(is_enabled, "Authentication must be SASL_IAM, SASL_SCRAM or TLS, and enabled with UpdateConnectivity");

    let name = format!("{}-{:08x}", cluster.meta.name, rand::random::<u32>());
    let connection = VpcConnection {
        meta: Meta::new(&call.location, "kafka", "vpc-connection", name.clone(), input.tags.unwrap_or_default())?,
        cluster_arn: input.target_cluster_arn,
        authentication: input.authentication,
        vpc_id: input.vpc_id,
        subnets: input.client_subnets,
        security_groups: input.security_groups,
    };
    clusters.vpc_connections.create(&name, connection.clone())?;

    call.name_resource(&connection.meta.arn);
    let view = view(clusters, connection);
    Ok(msk::CreateVpcConnectionResponse {
        vpc_connection_arn: view.vpc_connection_arn,
        state: view.state,
        authentication: view.authentication,
        vpc_id: view.vpc_id,
        client_subnets: view.subnets,
        security_groups: view.security_groups,
        creation_time: view.creation_time,
        tags: view.tags,
    })
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeVpcConnectionResponse> {
    Ok(view(clusters, clusters.vpc_connections.find(call.label("arn"))?))
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListVpcConnectionsResponse> {
    let summary = |connection: &VpcConnection| msk::VpcConnection {
        vpc_connection_arn: connection.meta.arn.clone(),
        target_cluster_arn: connection.cluster_arn.clone(),
        creation_time: Some(time(connection.meta.created_ms)),
        authentication: Some(connection.authentication.clone()),
        vpc_id: Some(connection.vpc_id.clone()),
        state: Some(state(clusters, connection)),
    };

    let page = rest::list(&clusters.vpc_connections, call, "namePrefix", summary)?;
    Ok(msk::ListVpcConnectionsResponse { vpc_connections: Some(page.items), next_token: page.next_token })
}

pub async fn delete(clusters: &Clusters, call: &mut Call) -> Result<msk::DeleteVpcConnectionResponse> {
    let Meta { name, arn, .. } = clusters.vpc_connections.find(call.label("arn"))?.meta;
    clusters.vpc_connections.remove(&name).await?;
    Ok(msk::DeleteVpcConnectionResponse { vpc_connection_arn: Some(arn), state: Some(VpcConnectionState::Deleting) })
}

fn state(clusters: &Clusters, connection: &VpcConnection) -> VpcConnectionState {
    let has_cluster = clusters.store.find(&connection.cluster_arn).is_ok();
    if has_cluster { VpcConnectionState::Available } else { VpcConnectionState::Inactive }
}

fn view(clusters: &Clusters, connection: VpcConnection) -> msk::DescribeVpcConnectionResponse {
    msk::DescribeVpcConnectionResponse {
        state: Some(state(clusters, &connection)),
        vpc_connection_arn: Some(connection.meta.arn),
        target_cluster_arn: Some(connection.cluster_arn),
        authentication: Some(connection.authentication),
        vpc_id: Some(connection.vpc_id),
        subnets: Some(connection.subnets),
        security_groups: Some(connection.security_groups),
        creation_time: Some(time(connection.meta.created_ms)),
        tags: Some(connection.meta.tags),
    }
}
