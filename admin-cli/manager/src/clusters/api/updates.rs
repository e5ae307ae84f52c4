//! Requests that start an operation on a cluster.

use millrace_aws::Call;
use serde_json::{Value, json};

use crate::clusters::operation::Kind;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{Authentication, ConfigurationInfo, Encryption, MAX_BROKERS, Sasl, Spec, Switch};
use crate::error::{Error, Result, ensure};
use crate::rest;
use crate::shape::shapes;

shapes! {
    BrokerCount {
        current_version: String,
        target_number_of_broker_nodes: usize,
    }
    BrokerType {
        current_version: String,
        target_instance_type: String,
    }
    BrokerStorage {
        current_version: String,
        #[serde(rename = "targetBrokerEBSVolumeInfo")]
        volumes: Vec<BrokerVolume>,
    }
    BrokerVolume {
        kafka_broker_node_id: String,
        provisioned_throughput: Option<Value>,
        #[serde(rename = "volumeSizeGB")]
        gib: Option<u64>,
    }
    Storage {
        current_version: String,
        provisioned_throughput: Option<Value>,
        storage_mode: Option<String>,
        #[serde(rename = "volumeSizeGB")]
        gib: Option<u64>,
    }
    Configuration {
        current_version: String,
        configuration_info: ConfigurationInfo,
    }
    Monitoring {
        current_version: String,
        enhanced_monitoring: Option<String>,
        open_monitoring: Option<Value>,
        logging_info: Option<Value>,
    }
    Security {
        current_version: String,
        #[serde(default)]
        client_authentication: Authentication,
        #[serde(default)]
        encryption_info: Encryption,
    }
    Reboot {
        broker_ids: Vec<String>,
    }
}

pub fn broker_count(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let BrokerCount { current_version, target_number_of_broker_nodes: count } = rest::input(call)?;
    update(clusters, call, &current_version, |spec| {
        let before = std::mem::replace(&mut spec.number_of_broker_nodes, count);
        Ok(if count < before { Kind::DecreaseBrokerCount } else { Kind::IncreaseBrokerCount })
    })
}

pub fn broker_type(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: BrokerType = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.broker_node_group_info.instance_type = input.target_instance_type;
        Ok(Kind::UpdateBrokerType)
    })
}

pub fn broker_storage(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: BrokerStorage = rest::input(call)?;
    let all = |volume: &BrokerVolume| volume.kafka_broker_node_id.eq_ignore_ascii_case("all");
    let Some([volume]) = <[_; 1]>::try_from(input.volumes).ok().filter(|[volume]| all(volume)) else {
        return Err(Error::Invalid(
            "all brokers have the same volume: give one entry with KafkaBrokerNodeId=All".into(),
        ));
    };
    update(clusters, call, &input.current_version, |spec| {
        resize(spec, volume.gib, volume.provisioned_throughput).map(|()| Kind::UpdateBrokerStorage)
    })
}

pub fn storage(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: Storage = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        replace(&mut spec.storage_mode, input.storage_mode);
        resize(spec, input.gib, input.provisioned_throughput).map(|()| Kind::UpdateStorage)
    })
}

pub fn configuration(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: Configuration = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        spec.configuration_info = Some(input.configuration_info);
        Ok(Kind::UpdateClusterConfiguration)
    })
}

pub fn monitoring(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: Monitoring = rest::input(call)?;
    update(clusters, call, &input.current_version, |spec| {
        replace(&mut spec.enhanced_monitoring, input.enhanced_monitoring);
        replace(&mut spec.open_monitoring, input.open_monitoring);
        replace(&mut spec.logging_info, input.logging_info);
        Ok(Kind::UpdateMonitoring)
    })
}

/// What the request leaves out stays as it is. If `Unauthenticated` was never set, the first mechanism turns it off.
pub fn security(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let Security { current_version, client_authentication: given, encryption_info } = rest::input(call)?;
    update(clusters, call, &current_version, |spec| {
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

pub fn reboot(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let ids: Result<Vec<i32>, _> = rest::input::<Reboot>(call)?.broker_ids.iter().map(|id| id.parse()).collect();
    let ids = ids.unwrap_or_default();
    ensure!((1..=MAX_BROKERS).contains(&ids.len()), "BrokerIds must list 1 to {MAX_BROKERS} broker ids, such as 1");
    rest::change(&clusters.store, call, |cluster| {
        let operation = cluster.begin(Kind::RebootNode, cluster.spec.clone(), &ids, Default::default())?;
        Ok(json!({"clusterArn": cluster.meta.arn, "clusterOperationArn": operation}))
    })
}

/// Starts the operation that takes the cluster to the specification that `edit` makes.
fn update(
    clusters: &Clusters,
    call: &Call,
    version: &str,
    edit: impl FnOnce(&mut Spec) -> Result<Kind>,
) -> Result<Value> {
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
        Ok(json!({"clusterArn": cluster.meta.arn, "clusterOperationArn": operation}))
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
