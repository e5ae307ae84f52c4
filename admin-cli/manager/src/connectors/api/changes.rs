//! Requests that create or change a connector.

use millrace_aws::Call;
use millrace_aws::tags::Tags;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::connectors::record::{Connector, Kind};
use crate::connectors::service::Connectors;
use crate::connectors::spec::{Capacity, MAX_PLUGINS, PluginReference, Setup, Target, WorkerConfigurationReference};
use crate::connectors::worker_configuration;
use crate::error::{Error, Result, ensure};
use crate::resource::Meta;
use crate::settings::Settings;
use crate::source::Source;
use crate::{rest, secrets};

/// The fields that CreateConnector and UpdateConnector share.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Changes {
    capacity: Option<Capacity>,
    connector_configuration: Option<Settings>,
    plugins: Option<Vec<PluginReference>>,
    worker_configuration: Option<WorkerConfigurationReference>,
    #[serde(default)]
    use_default_worker_configuration: bool,
    #[serde(default)]
    skip_health_validation: bool,
    /// Millrace's own: plugins and worker settings that need no resource of their own.
    millrace_plugins: Option<Vec<Source>>,
    millrace_worker_settings: Option<Settings>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Create {
    connector_name: String,
    #[serde(default)]
    tags: Tags,
    #[serde(flatten)]
    changes: Changes,
    #[serde(flatten)]
    target: Map<String, Value>,
}

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let Create { connector_name: name, tags, changes, target } = rest::input(call)?;
    connectors.store.check_new(&name)?;
    let target: Target =
        serde_json::from_value(target.into()).map_err(|error| Error::Invalid(format!("invalid request: {error}")))?;
    target.check()?;
    ensure!(changes.capacity.is_some(), "Capacity is missing");

    let setup = apply(connectors, &name, Setup::default(), changes)?;
    let connector =
        Connector::new(Meta::new(&call.location, ("kafkaconnect", "connector"), name.clone(), tags)?, target, setup);
    let output =
        json!({"connectorArn": connector.meta.arn, "connectorName": name, "connectorState": connector.state()});
    if !rest::accept_dry_run(call) {
        connectors.store.create(&name, connector)?;
    }
    Ok(output)
}

pub fn update(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let changes: Changes = rest::input(call)?;
    ensure!(rest::query(call, "currentVersion").is_some(), "CurrentVersion is missing");
    let kind = Kind::Update { checks_tasks: !changes.skip_health_validation };
    rest::change(&connectors.store, call, |connector| {
        let target = apply(connectors, &connector.meta.name, connector.setup.clone(), changes)?;
        ensure!(
            target != connector.setup,
            "the request changes nothing: connector {} has these settings",
            connector.meta.name
        );
        begin(connector, kind, target)
    })
}

pub fn pause(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    control(connectors, call, Kind::Pause)
}

pub fn resume(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    control(connectors, call, Kind::Resume)
}

pub fn restart(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    control(
        connectors,
        call,
        Kind::Restart { only_failed: rest::query(call, "onlyFailedTasks").as_deref() == Some("true") },
    )
}

pub fn delete(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    rest::change(&connectors.store, call, |connector| {
        connector.deleting = true;
        Ok(json!({"connectorArn": connector.meta.arn, "connectorState": connector.state()}))
    })
}

fn control(connectors: &Connectors, call: &Call, kind: Kind) -> Result<Value> {
    rest::change(&connectors.store, call, |connector| begin(connector, kind, connector.setup.clone()))
}

fn begin(connector: &mut Connector, kind: Kind, target: Setup) -> Result<Value> {
    let operation = connector.begin(kind, target)?;
    Ok(
        json!({"connectorArn": connector.meta.arn, "connectorOperationArn": operation, "connectorState": connector.state()}),
    )
}

/// Checks `changes`, and applies them to the setup of the connector `name`.
fn apply(connectors: &Connectors, name: &str, mut setup: Setup, changes: Changes) -> Result<Setup> {
    changes.capacity.map_or(Ok(()), |capacity| setup.set_capacity(capacity))?;
    if let Some(configuration) = changes.connector_configuration {
        setup.configuration = secrets::unmask(configuration, &setup.configuration)?;
    }
    ensure!(setup.configuration.get("connector.class").is_some(), "the configuration has no connector.class");
    let named = setup.configuration.get("name").unwrap_or(name);
    ensure!(named == name, "the configuration has name={named}, but the connector is {name}; remove that setting");

    let worker = &mut setup.worker;
    if let Some(plugins) = changes.plugins {
        for reference in plugins.iter().map(|plugin| &plugin.custom_plugin) {
            let plugin = connectors.plugins.0.find(&reference.custom_plugin_arn)?;
            let name = &plugin.meta.name;
            let state = plugin.state();
            ensure!(state == "ACTIVE", "custom plugin {name} is {state}; it must be ACTIVE");
            ensure!(reference.revision == 1, "custom plugin {name} has only revision 1");
        }
        worker.plugins = plugins;
    }
    if let Some(sources) = changes.millrace_plugins {
        worker.own_plugins = sources.into_iter().map(|source| (uuid::Uuid::new_v4().to_string(), source)).collect();
    }
    ensure!(
        worker.plugins.len() + worker.own_plugins.len() <= MAX_PLUGINS,
        "a connector has at most {MAX_PLUGINS} plugins"
    );
    if changes.use_default_worker_configuration {
        ensure!(
            changes.worker_configuration.is_none(),
            "set either WorkerConfiguration or UseDefaultWorkerConfiguration"
        );
        worker.configuration = None;
        worker.settings = Settings::default();
    }
    if let Some(reference) = changes.worker_configuration {
        let configuration = connectors.worker_configurations.find(&reference.worker_configuration_arn)?;
        ensure!(reference.revision == 1, "worker configuration {} has only revision 1", configuration.meta.name);
        (worker.configuration, worker.settings) = (Some(reference), configuration.settings);
    }
    if let Some(settings) = changes.millrace_worker_settings {
        worker_configuration::check(&settings)?;
        worker.settings.0.extend(settings.0);
    }
    Ok(setup)
}
