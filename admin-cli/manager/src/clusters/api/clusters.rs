//! Creates, describes, lists and deletes clusters.

use millrace_aws::Call;
use millrace_aws::tags::Tags;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::clusters::driver::Driver;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{Listener, Spec};
use crate::error::{Error, Result, ensure};
use crate::resource::Meta;
use crate::rest::{self, merge, time};

const MAX_NAME_BYTES: usize = 64;
/// The version of Kafka whose protocol the brokers speak.
const KAFKA_VERSION: &str = "4.3.x";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Create {
    cluster_name: String,
    #[serde(default)]
    tags: Tags,
    /// In version 1, the specification. In version 2, `provisioned` or `serverless`.
    #[serde(flatten)]
    rest: Map<String, Value>,
}

pub fn create(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let Create { cluster_name, tags, rest } = rest::input(call)?;
    create_from(clusters, call, cluster_name, tags, rest.into())
}

pub fn create_v2(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let Create { cluster_name, tags, mut rest } = rest::input(call)?;
    let spec = rest.remove("provisioned").unwrap_or_default();
    ensure!(
        spec.is_object() && rest.is_empty(),
        "only provisioned clusters are supported: set Provisioned, not Serverless"
    );
    Ok(merge(create_from(clusters, call, cluster_name, tags, spec)?, json!({"clusterType": "PROVISIONED"})))
}

fn create_from(clusters: &Clusters, call: &Call, name: String, tags: Tags, spec: Value) -> Result<Value> {
    ensure!(name.len() <= MAX_NAME_BYTES, "a cluster name has at most {MAX_NAME_BYTES} characters");
    let spec: Spec =
        serde_json::from_value(spec).map_err(|error| Error::Invalid(format!("invalid request: {error}")))?;
    let driver = rest::query(call, "dockerImage").map(|image| Driver::Docker { image });
    let driver = driver.unwrap_or_else(|| clusters.placement.driver.clone());
    let meta = Meta::new(&call.location, ("kafka", "cluster"), name, tags)?;
    let cluster = clusters.create(meta, driver, spec, rest::accept_dry_run(call))?;
    Ok(json!({"clusterArn": cluster.meta.arn, "clusterName": cluster.meta.name, "state": cluster.state()}))
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    Ok(json!({"clusterInfo": view(&clusters.store.find(call.label("arn"))?)}))
}

pub fn describe_v2(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    Ok(json!({"clusterInfo": view_v2(&clusters.store.find(call.label("arn"))?)}))
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    rest::list(&clusters.store, call, ("clusterInfoList", "clusterNameFilter"), view)
}

pub fn list_v2(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    if rest::query(call, "clusterTypeFilter").is_some_and(|kind| kind.eq_ignore_ascii_case("SERVERLESS")) {
        return Ok(json!({"clusterInfoList": []}));
    }
    rest::list(&clusters.store, call, ("clusterInfoList", "clusterNameFilter"), view_v2)
}

pub fn delete(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    rest::change(&clusters.store, call, |cluster| {
        cluster.deleting = true;
        Ok(json!({"clusterArn": cluster.meta.arn, "state": cluster.state()}))
    })
}

pub fn bootstrap_brokers(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let name = &cluster.meta.name;
    let state = cluster.state();
    ensure!(
        !matches!(state, "CREATING" | "DELETING" | "FAILED"),
        "cluster {name} is {state}, so it has no bootstrap brokers"
    );

    let field = |listener| match listener {
        Listener::Plaintext => "bootstrapBrokerString",
        Listener::Tls => "bootstrapBrokerStringTls",
        Listener::Scram => "bootstrapBrokerStringSaslScram",
        Listener::Iam => "bootstrapBrokerStringSaslIam",
    };
    Ok(cluster.spec.listeners().into_iter().map(|listener| (field(listener), cluster.bootstrap(listener))).collect())
}

pub fn list_nodes(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let nodes = cluster.nodes.iter().map(|node| {
        let view = json!({
            "addedToClusterTime": time(node.added_ms),
            "brokerNodeInfo": {
                "brokerId": node.id,
                "clientSubnet": node.subnet,
                "clientVpcIpAddress": cluster.host,
                "currentBrokerSoftwareInfo": software(&cluster.spec),
                "endpoints": [cluster.host],
            },
            "instanceType": cluster.spec.broker_node_group_info.instance_type,
            "nodeARN": format!("{}/{}", cluster.meta.arn.replacen(":cluster/", ":broker/", 1), node.id),
            "nodeType": "BROKER",
        });

        (node.id, view)
    });

    rest::page(call, "nodeInfoList", nodes)
}

pub fn list_versions(_: &Clusters, call: &mut Call) -> Result<Value> {
    rest::page(call, "kafkaVersions", [(0, json!({"version": KAFKA_VERSION, "status": "ACTIVE"}))])
}

fn view(cluster: &Cluster) -> Value {
    merge(summary(cluster), provisioned(&cluster.spec))
}

fn view_v2(cluster: &Cluster) -> Value {
    merge(summary(cluster), json!({"clusterType": "PROVISIONED", "provisioned": provisioned(&cluster.spec)}))
}

fn summary(cluster: &Cluster) -> Value {
    json!({
        "activeOperationArn": cluster.operation().map(|operation| &operation.arn),
        "clusterArn": cluster.meta.arn,
        "clusterName": cluster.meta.name,
        "creationTime": time(cluster.meta.created_ms),
        "currentVersion": cluster.meta.version,
        "state": cluster.state(),
        "stateInfo": cluster.detail().map(|message| json!({"code": cluster.state(), "message": message})),
        "tags": cluster.meta.tags,
    })
}

fn provisioned(spec: &Spec) -> Value {
    merge(
        json!(spec),
        json!({"currentBrokerSoftwareInfo": software(spec), "configurationInfo": null, "kafkaVersion": null}),
    )
}

fn software(spec: &Spec) -> Value {
    let (arn, revision) = spec.configuration_info.as_ref().map(|info| (&info.arn, info.revision)).unzip();
    json!({"configurationArn": arn, "configurationRevision": revision, "kafkaVersion": spec.kafka_version})
}
