//! Requests that start an operation on a cluster.

use millrace_aws::Call;
use millrace_aws_model::msk;
use serde_json::Value;

use crate::clusters::operation::Kind;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{Authentication, Encryption, MAX_BROKERS, Sasl, Spec, Switch};
use crate::error::{Error, Result, ensure};
use crate::rest;

/// The response of all these requests.
type Started = msk::UpdateStorageResponse;

pub fn broker_count(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let msk::UpdateBrokerCountRequest { current_version, target_number_of_broker_nodes: count } = rest::input(call)?;
    update(clusters, call, &current_version, |spec| {
        let before = std::mem::replace(&mut spec.number_of_broker_nodes, count);
        Ok(if count < before { Kind::DecreaseBrokerCount } else { Kind::IncreaseBrokerCount })
    })
}

pub fn broker_type(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateBrokerTypeRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.broker_node_group_info.instance_type = input.target_instance_type;
        Ok(Kind::UpdateBrokerType)
    })
}

pub fn broker_storage(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateBrokerStorageRequest = rest::input(call)?;
    let all = |volume: &msk::BrokerEbsVolumeInfo| volume.kafka_broker_node_id.eq_ignore_ascii_case("all");
    let Some([volume]) = <[_; 1]>::try_from(input.target_broker_ebs_volume_info).ok().filter(|[volume]| all(volume))
    else {
        return Err(Error::Invalid(
            "all brokers have the same volume: give one entry with KafkaBrokerNodeId=All".into(),
        ));
    };
    update(clusters, call, &input.current_version, |spec| {
        resize(spec, volume.volume_size_gb, volume.provisioned_throughput).map(|()| Kind::UpdateBrokerStorage)
    })
}

pub fn storage(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateStorageRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        replace(&mut spec.storage_mode, input.storage_mode);
        resize(spec, input.volume_size_gb, input.provisioned_throughput).map(|()| Kind::UpdateStorage)
    })
}

pub fn configuration(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateClusterConfigurationRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.configuration_info = Some(input.configuration_info.into());
        Ok(Kind::UpdateClusterConfiguration)
    })
}

pub fn monitoring(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateMonitoringRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        replace(&mut spec.enhanced_monitoring, input.enhanced_monitoring);
        replace(&mut spec.open_monitoring, input.open_monitoring);
        replace(&mut spec.logging_info, input.logging_info);
        Ok(Kind::UpdateMonitoring)
    })
}

/// What the request leaves out stays as it is. If `Unauthenticated` was never set, the first mechanism turns it off.
pub fn security(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateSecurityRequest = rest::input(call)?;
    let given = Authentication::from(input.client_authentication);
    let encryption_info = Encryption::from(input.encryption_info);

    update(clusters, call, &input.current_version, |spec| {
        let auth = &mut spec.client_authentication;
        // Disabling the last mechanism must not open the cluster.
        if !auth.anonymous() {
            auth.unauthenticated = Some(Switch { enabled: false });
        }
        replace(&mut auth.unauthenticated, given.unauthenticated);
        replace(&mut auth.tls, given.tls);
        if let Some(Sasl { scram, iam }) = given.sasl {
            let sasl = auth.sasl.get_or_insert_default();
            replace(&mut sasl.scram, scram);
            replace(&mut sasl.iam, iam);
        }

        let encryption = &mut spec.encryption_info;
        let transit = encryption_info.encryption_in_transit;
        replace(&mut encryption.encryption_at_rest, encryption_info.encryption_at_rest);
        replace(&mut encryption.encryption_in_transit.client_broker, transit.client_broker);
        replace(&mut encryption.encryption_in_transit.in_cluster, transit.in_cluster);
        Ok(Kind::UpdateSecurity)
    })
}

pub fn reboot(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let ids: Result<Vec<i32>, _> =
        rest::input::<msk::RebootBrokerRequest>(call)?.broker_ids.iter().map(|id| id.parse()).collect();
    let ids = ids.unwrap_or_default();
    ensure!((1..=MAX_BROKERS).contains(&ids.len()), "BrokerIds must list 1 to {MAX_BROKERS} broker ids, such as 1");
    rest::change(&clusters.store, call, |cluster| {
        let operation = cluster.begin(Kind::RebootNode, cluster.spec.clone(), &ids, Default::default())?;
        Ok(Started { cluster_arn: Some(cluster.meta.arn.clone()), cluster_operation_arn: Some(operation) })
    })
}

/// Starts the operation that takes the cluster to the specification that `edit` makes.
fn update(
    clusters: &Clusters,
    call: &Call,
    version: &str,
    edit: impl FnOnce(&mut Spec) -> Result<Kind>,
) -> Result<Started> {
    let taken = clusters.ports();
    rest::change(&clusters.store, call, |cluster| {
        cluster.meta.check_version(version)?;
        let mut target = cluster.spec.clone();
        let kind = edit(&mut target)?;
        clusters.check_configuration(&target)?;
        ensure!(
            target != cluster.spec,
            "the request changes nothing: cluster {} has these settings",
            cluster.meta.name
        );
        let operation = cluster.begin(kind, target, &[], taken)?;
        Ok(Started { cluster_arn: Some(cluster.meta.arn.clone()), cluster_operation_arn: Some(operation) })
    })
}

fn resize(spec: &mut Spec, gib: Option<u64>, throughput: Option<Value>) -> Result<()> {
    let current = spec.volume_gib();
    ensure!(gib.is_none_or(|gib| gib >= current), "a volume cannot shrink: it has {current} GiB");
    let volume = &mut spec.broker_node_group_info.storage_info.ebs_storage_info;
    replace(&mut volume.volume_size, gib);
    replace(&mut volume.provisioned_throughput, throughput);
    Ok(())
}

fn replace<T>(field: &mut Option<T>, given: Option<T>) {
    if given.is_some() {
        *field = given;
    }
}
