//! Configurations and their revisions.

use millrace_aws::tags::Tags;
use millrace_aws::{Blob, Call};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::clusters::configuration::{Configuration, Revision};
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::error::{Error, Result};
use crate::resource::Meta;
use crate::rest::{self, merge, time};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Input {
    #[serde(default)]
    name: String,
    #[serde(default)]
    kafka_versions: Vec<String>,
    #[serde(default)]
    description: String,
    server_properties: Blob,
}

pub fn create(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: Input = rest::input(call)?;
    let meta = Meta::new(&call.location, ("kafka", "configuration"), input.name.clone(), Tags::new())?;
    let mut configuration = Configuration { meta, kafka_versions: input.kafka_versions, revisions: Vec::new() };
    configuration.revise(input.description, &input.server_properties.0)?;
    let output = view(&configuration);
    clusters.configurations.create(&input.name, configuration).map(|()| output)
}

pub fn update(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let input: Input = rest::input(call)?;
    rest::change(&clusters.configurations, call, |configuration| {
        configuration.revise(input.description, &input.server_properties.0).map(|()| view(configuration))
    })
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    Ok(view(&clusters.configurations.find(call.label("arn"))?))
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    rest::list(&clusters.configurations, call, ("configurations", "namePrefix"), view)
}

pub async fn delete(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let Meta { name, arn, .. } = clusters.configurations.find(call.label("arn"))?.meta;
    let uses = |cluster: &Cluster| {
        [&cluster.spec, cluster.goal()]
            .iter()
            .filter_map(|spec| spec.configuration_info.as_ref())
            .any(|info| info.arn == arn)
    };
    if let Some(cluster) = clusters.store.list().into_iter().find(uses) {
        return Err(Error::Invalid(format!("configuration {name} is in use by cluster {}", cluster.meta.name)));
    }

    clusters.configurations.remove(&name).await?;
    Ok(json!({"arn": arn, "state": "DELETING"}))
}

pub fn revision(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let configuration = clusters.configurations.find(call.label("arn"))?;
    let number = call.label("revision").parse().map_err(|_| Error::Invalid("a revision is a whole number".into()))?;
    let revision = configuration.revision(number)?;
    let content = json!({"arn": configuration.meta.arn, "serverProperties": Blob(revision.properties.clone().into())});
    Ok(merge(revision_view(number, revision), content))
}

pub fn list_revisions(clusters: &Clusters, call: &mut Call) -> Result<Value> {
    let configuration = clusters.configurations.find(call.label("arn"))?;
    let revisions = (1..).zip(&configuration.revisions);
    rest::page(call, "revisions", revisions.map(|(number, revision)| (number, revision_view(number, revision))))
}

fn view(configuration: &Configuration) -> Value {
    let Configuration { meta, kafka_versions, revisions } = configuration;
    json!({
        "arn": meta.arn,
        "creationTime": time(meta.created_ms),
        "description": revisions.first().map(|first| &first.description),
        "kafkaVersions": kafka_versions,
        "latestRevision": revisions.last().map(|last| revision_view(revisions.len(), last)),
        "name": meta.name,
        "state": "ACTIVE",
    })
}

fn revision_view(number: usize, revision: &Revision) -> Value {
    json!({"creationTime": time(revision.created_ms), "description": revision.description, "revision": number})
}
