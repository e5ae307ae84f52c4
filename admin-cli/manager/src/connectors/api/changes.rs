//! Requests that create or change a connector.

use millrace_aws::Call;
use millrace_aws_model::connect::{self, CustomPluginState, UpdateConnectorRequest, UpdateConnectorResponse};

use super::capacity;
use crate::connectors::record::{Connector, Kind};
use crate::connectors::service::Connectors;
use crate::connectors::spec::{ClientAuthentication, EncryptionInTransit, MAX_PLUGINS, Setup, Target};
use crate::connectors::worker_configuration;
use crate::error::{Error, Result, ensure};
use crate::resource::Meta;
use crate::settings::Settings;
use crate::source::Source;
use crate::{rest, secrets};

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<connect::CreateConnectorResponse> {
    let input: connect::CreateConnectorRequest = rest::input(call)?;
    let name = input.connector_name;
    connectors.store.check_new(&name)?;

    let target = Target {
        kafka_cluster: input.kafka_cluster.into(),
        kafka_cluster_client_authentication: ClientAuthentication {
            authentication_type: input.kafka_cluster_client_authentication.authentication_type,
        },
        kafka_cluster_encryption_in_transit: EncryptionInTransit {
            encryption_type: input.kafka_cluster_encryption_in_transit.encryption_type,
        },
        connector_description: input.connector_description,
        kafka_connect_version: input.kafka_connect_version,
        log_delivery: input.log_delivery,
        network_type: input.network_type,
        service_execution_role_arn: input.service_execution_role_arn,
    };
    target.check()?;

    let changes = UpdateConnectorRequest {
        capacity: Some(input.capacity),
        connector_configuration: Some(input.connector_configuration),
        plugins: input.plugins,
        worker_configuration: input.worker_configuration,
        use_default_worker_configuration: input.use_default_worker_configuration,
        skip_health_validation: input.skip_health_validation,
        millrace_plugins: input.millrace_plugins,
        millrace_worker_settings: input.millrace_worker_settings,
    };
    let setup = apply(connectors, &name, Setup::default(), changes)?;

    let meta = Meta::new(&call.location, "kafkaconnect", "connector", name.clone(), input.tags.unwrap_or_default())?;
    let connector = Connector::new(meta, target, setup);
    if !rest::accept_dry_run(call) {
        connectors.store.create(&name, connector.clone())?;
    }

    call.name_resource(&connector.meta.arn);
    Ok(connect::CreateConnectorResponse {
        connector_state: Some(connector.state()),
        connector_arn: Some(connector.meta.arn),
        connector_name: Some(name),
    })
}

pub fn update(connectors: &Connectors, call: &mut Call) -> Result<UpdateConnectorResponse> {
    let changes: UpdateConnectorRequest = rest::input(call)?;
    ensure!(rest::query(call, "currentVersion").is_some(), "CurrentVersion is missing");
    let kind = Kind::Update { checks_tasks: changes.skip_health_validation != Some(true) };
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

pub fn pause(connectors: &Connectors, call: &mut Call) -> Result<UpdateConnectorResponse> {
    control(connectors, call, Kind::Pause)
}

pub fn resume(connectors: &Connectors, call: &mut Call) -> Result<UpdateConnectorResponse> {
    control(connectors, call, Kind::Resume)
}

pub fn restart(connectors: &Connectors, call: &mut Call) -> Result<UpdateConnectorResponse> {
    control(
        connectors,
        call,
        Kind::Restart { only_failed: rest::query(call, "onlyFailedTasks").as_deref() == Some("true") },
    )
}

pub fn delete(connectors: &Connectors, call: &mut Call) -> Result<connect::DeleteConnectorResponse> {
    rest::change(&connectors.store, call, |connector| {
        check_unowned(connector)?;
        connector.deleting = true;
        Ok(connect::DeleteConnectorResponse {
            connector_arn: Some(connector.meta.arn.clone()),
            connector_state: Some(connector.state()),
        })
    })
}

fn control(connectors: &Connectors, call: &Call, kind: Kind) -> Result<UpdateConnectorResponse> {
    rest::change(&connectors.store, call, |connector| begin(connector, kind, connector.setup.clone()))
}

fn begin(connector: &mut Connector, kind: Kind, target: Setup) -> Result<UpdateConnectorResponse> {
    if !matches!(kind, Kind::Restart { .. }) {
        check_unowned(connector)?;
    }

    let operation = connector.begin(kind, target)?;
    Ok(UpdateConnectorResponse {
        connector_arn: Some(connector.meta.arn.clone()),
        connector_state: Some(connector.state()),
        connector_operation_arn: Some(operation),
    })
}

/// Its owner would undo a change, and would create it again without its offsets.
fn check_unowned(connector: &Connector) -> Result<()> {
    let Some(owner) = &connector.owner else { return Ok(()) };
    Err(Error::Invalid(format!("connector {} is part of {owner}; change or delete that instead", connector.meta.name)))
}

/// Checks `changes`, and applies them to the setup of the connector `name`.
fn apply(connectors: &Connectors, name: &str, mut setup: Setup, changes: UpdateConnectorRequest) -> Result<Setup> {
    if let Some(capacity) = changes.capacity {
        capacity::apply(capacity, &mut setup)?;
    }
    if let Some(configuration) = changes.connector_configuration {
        setup.configuration = secrets::unmask(Settings(configuration), &setup.configuration)?;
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
            ensure!(state == CustomPluginState::Active, "custom plugin {name} is {state}; it must be ACTIVE");
            ensure!(reference.revision == 1, "custom plugin {name} has only revision 1");
        }
        worker.plugins = plugins.into_iter().map(Into::into).collect();
    }
    if let Some(plugins) = changes.millrace_plugins {
        let sources: Vec<Source> = plugins.into_iter().map(Source::try_from).collect::<Result<_>>()?;
        worker.own_plugins = sources.into_iter().map(|source| (uuid::Uuid::new_v4().to_string(), source)).collect();
    }
    ensure!(
        worker.plugins.len() + worker.own_plugins.len() <= MAX_PLUGINS,
        "a connector has at most {MAX_PLUGINS} plugins"
    );
    if changes.use_default_worker_configuration == Some(true) {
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
        worker.configuration = Some(reference.into());
        worker.settings = configuration.settings;
    }
    if let Some(settings) = changes.millrace_worker_settings.map(Settings) {
        worker_configuration::check(&settings)?;
        worker.settings.0.extend(settings.0);
    }
    Ok(setup)
}
