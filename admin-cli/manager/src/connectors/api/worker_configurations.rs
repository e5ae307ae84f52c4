//! Worker configurations.

use millrace_aws::tags::Tags;
use millrace_aws::{Blob, Call};
use millrace_metadata::text::decode;
use millrace_security::Secret;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::connectors::service::Connectors;
use crate::connectors::worker_configuration::{self, WorkerConfiguration};
use crate::error::Result;
use crate::resource::Meta;
use crate::rest::{self, time};
use crate::secrets::mask_file;
use crate::settings::Settings;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Create {
    name: String,
    description: Option<String>,
    /// The model calls it a string, which the caller encodes in Base64.
    properties_file_content: Blob,
    #[serde(default)]
    tags: Tags,
}

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let Create { name, description, properties_file_content, tags } = rest::input(call)?;
    let settings = Settings::parse(&properties_file_content.0)?;
    worker_configuration::check(&settings)?;
    let meta = Meta::new(&call.location, ("kafkaconnect", "worker-configuration"), name.clone(), tags)?;
    let sent = decode(&properties_file_content.0);
    let shown = mask_file(&sent, &settings);
    let creator = Some(call.principal.to_string());
    let configuration =
        WorkerConfiguration { meta, description, settings, shown, sent: Some(Secret::new(sent)), creator };
    let output = summary(&configuration);
    connectors.worker_configurations.create(&name, configuration).map(|()| output)
}

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let configuration = connectors.worker_configurations.find(call.label("arn"))?;
    let mut output = summary(&configuration);
    let WorkerConfiguration { settings, shown, sent, creator, .. } = configuration;

    // Tools such as Terraform compare the description with their own file. Whoever creates connectors can read the
    // secrets anyway, through a plugin.
    let is_creator = creator == Some(call.principal.to_string());
    let may_read_secrets =
        call.would_allow("CreateWorkerConfiguration", "*") && (is_creator || call.would_allow("CreateConnector", "*"));
    let file = match sent {
        _ if !may_read_secrets => mask_file(&shown, &settings),
        Some(sent) => sent.expose().to_owned(),
        None if Settings::parse(shown.as_bytes())? == settings => shown,
        None => settings.to_file(),
    };
    output["latestRevision"]["propertiesFileContent"] = json!(Blob(file.into()));
    Ok(output)
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    rest::list(&connectors.worker_configurations, call, ("workerConfigurations", "namePrefix"), summary)
}

pub async fn delete(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let Meta { name, arn, .. } = connectors.worker_configurations.find(call.label("arn"))?.meta;
    connectors.check_unused(&format!("worker configuration {name}"), |setup| {
        setup.configuration.as_ref().is_some_and(|reference| reference.worker_configuration_arn == arn)
    })?;
    connectors.worker_configurations.remove(&name).await?;
    Ok(json!({"workerConfigurationArn": arn, "workerConfigurationState": "DELETING"}))
}

fn summary(WorkerConfiguration { meta, description, .. }: &WorkerConfiguration) -> Value {
    json!({
        "creationTime": time(meta.created_ms),
        "description": description,
        "latestRevision": {"creationTime": time(meta.created_ms), "description": description, "revision": 1},
        "name": meta.name,
        "workerConfigurationArn": meta.arn,
        "workerConfigurationState": "ACTIVE",
    })
}
