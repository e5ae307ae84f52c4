//! Requests that start an operation on a cluster.

use std::collections::BTreeMap;

use millrace_aws::Call;
use millrace_aws_model::msk;
use millrace_metadata::features::{MILLRACE_VERSION, TIERED_STORAGE};
use serde_json::{Map, Value};

use crate::clusters::bucket::Bucket;
use crate::clusters::operation::Kind;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{Authentication, Encryption, MAX_BROKERS, Sasl, Spec, Switch, TIERED};
use crate::error::{Error, Result, ensure};
use crate::rest;

const NO_SECURITY_UPDATE: &str = ". The request does not include any updates to the security setting of the cluster.";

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

pub async fn storage(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateStorageRequest = rest::input(call)?;
    let cluster = clusters.store.find(call.label("arn"))?;
    cluster.meta.check_version(&input.current_version)?;

    let starts_tiering = input.storage_mode.as_deref() == Some(TIERED) && !cluster.spec.is_tiered();
    let bucket = if starts_tiering { plan_tiering(clusters, &cluster).await? } else { None };
    let is_dry_run = rest::accept_dry_run(call);

    update(clusters, call, &input.current_version, |spec| {
        let was_tiered = spec.is_tiered();
        replace(&mut spec.storage_mode, input.storage_mode);
        ensure!(
            spec.is_tiered() || !was_tiered,
            "StorageMode cannot change from {TIERED}; turn tiering off for each topic"
        );
        resize(spec, input.volume_size_gb, input.provisioned_throughput)?;

        // The file precedes the record that needs it.
        if let Some(bucket) = bucket.filter(|_| !is_dry_run) {
            bucket.store(&clusters.dir(&cluster))?;
        }
        Ok(Kind::UpdateStorage)
    })
}

/// Checks that a running cluster can be tiered. Returns its location, unless an earlier attempt has chosen one.
async fn plan_tiering(clusters: &Clusters, cluster: &Cluster) -> Result<Option<Bucket>> {
    cluster.check_changeable()?;
    let level = clusters.admin(cluster).await?.level(MILLRACE_VERSION).await?;
    ensure!(
        level >= TIERED_STORAGE,
        "tiered storage needs {MILLRACE_VERSION} {TIERED_STORAGE}, and the cluster has {level}; reboot each broker, \
         then run `millrace cluster upgrade` with the cluster's admin.properties"
    );

    // Its brokers may have uploaded records before the rollback.
    let was_attempted = cluster.operations.iter().any(|operation| operation.target.is_tiered());
    if was_attempted && Bucket::load(&clusters.dir(cluster), &cluster.meta)?.is_some() {
        return Ok(None);
    }
    clusters.plan_bucket(&cluster.meta).await.map(Some)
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
pub async fn security(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateSecurityRequest = rest::input(call)?;
    let given = Authentication::from(input.client_authentication.unwrap_or_default());
    let encryption_info = Encryption::from(input.encryption_info);
    ensure!(encryption_info.encryption_at_rest.is_none(), "EncryptionAtRest cannot change; leave it out");

    given.check_authorities()?;
    let authorities = clusters.aws_secrets.authorities(given.authority_arns()).await?;
    let edit = |spec: &mut Spec| {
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
        replace(&mut encryption.encryption_in_transit.client_broker, transit.client_broker);
        replace(&mut encryption.encryption_in_transit.in_cluster, transit.in_cluster);
        Ok(Kind::UpdateSecurity)
    };
    update_with(clusters, call, &input.current_version, edit, authorities)
}

/// On Kubernetes, the nodes move to the manager's current image. Otherwise they stay as they are, unless the
/// configuration changes too.
pub fn kafka_version(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateClusterKafkaVersionRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.kafka_version = input.target_kafka_version;
        spec.image = clusters.broker_image();
        replace(&mut spec.configuration_info, input.configuration_info.map(Into::into));
        Ok(Kind::UpdateClusterKafkaVersion)
    })
}

pub fn connectivity(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateConnectivityRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        let stored = spec.broker_node_group_info.connectivity_info.get_or_insert_with(|| Map::new().into());
        match (stored, input.connectivity_info) {
            (Value::Object(stored), Some(Value::Object(given))) => stored.extend(given),
            (stored, Some(given)) => *stored = given,
            (_, None) => {}
        }
        Ok(Kind::UpdateConnectivity)
    })
}

pub fn rebalancing(clusters: &Clusters, call: &mut Call) -> Result<Started> {
    let input: msk::UpdateRebalancingRequest = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.rebalancing = Some(input.rebalancing);
        Ok(Kind::UpdateRebalancing)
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
    update_with(clusters, call, version, edit, BTreeMap::new())
}

/// As [`update`], and stores the certificates of the CAs that the specification names.
fn update_with(
    clusters: &Clusters,
    call: &Call,
    version: &str,
    edit: impl FnOnce(&mut Spec) -> Result<Kind>,
    authorities: BTreeMap<String, String>,
) -> Result<Started> {
    let taken = clusters.ports();
    let unready = clusters.unready_pods(&clusters.store.find(call.label("arn"))?);
    rest::change(&clusters.store, call, |cluster| {
        let name = &cluster.meta.name;
        cluster.meta.check_version(version)?;
        ensure!(cluster.serverless_vpcs.is_none(), "cluster {name} is serverless, so it has no settings to change");

        let mut target = cluster.spec.clone();
        let kind = edit(&mut target)?;
        clusters.check_configuration(&target)?;

        let has_new_certificate = authorities.iter().any(|(arn, pem)| cluster.authorities.get(arn) != Some(pem));
        // Terraform recognizes AWS's words.
        let aws = if kind == Kind::UpdateSecurity { NO_SECURITY_UPDATE } else { "" };
        ensure!(
            target != cluster.spec || has_new_certificate,
            "the request changes nothing: cluster {name} has these settings{aws}"
        );

        // A rollback needs the current ones.
        cluster.authorities.retain(|arn, _| cluster.spec.client_authentication.authority_arns().contains(arn));
        cluster.authorities.extend(authorities);
        let operation = cluster.begin(kind, target, &[], taken)?;

        // The update may be what these need, such as a larger volume, and the others may not stop without them.
        cluster.advance(|operation| operation.restart_first(&unready));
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
