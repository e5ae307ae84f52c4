//! Worker configurations.

use millrace_aws::{Blob, Call};
use millrace_aws_model::connect::{self, DescribeWorkerConfigurationResponse, WorkerConfigurationState};
use millrace_metadata::text::decode;
use millrace_security::Secret;

use crate::connectors::service::Connectors;
use crate::connectors::worker_configuration::{self, WorkerConfiguration};
use crate::error::Result;
use crate::resource::Meta;
use crate::rest::{self, time};
use crate::secrets::mask_file;
use crate::settings::Settings;

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<DescribeWorkerConfigurationResponse> {
    let connect::CreateWorkerConfigurationRequest { name, description, properties_file_content, tags } =
        rest::input(call)?;
    let settings = Settings::parse(&properties_file_content.0)?;
    worker_configuration::check(&settings)?;
    let meta =
        Meta::new(&call.location, "kafkaconnect", "worker-configuration", name.clone(), tags.unwrap_or_default())?;
    let sent = decode(&properties_file_content.0);
    let shown = mask_file(&sent, &settings);
    let creator = Some(call.principal.to_string());
    let configuration =
        WorkerConfiguration { meta, description, settings, shown, sent: Some(Secret::new(sent)), creator };

    connectors.worker_configurations.create(&name, configuration.clone())?;
    call.name_resource(&configuration.meta.arn);
    Ok(summary(&configuration))
}

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<DescribeWorkerConfigurationResponse> {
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
    output.latest_revision.get_or_insert_default().properties_file_content = Some(Blob(file.into()));
    Ok(output)
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<connect::ListWorkerConfigurationsResponse> {
    let page = rest::list(&connectors.worker_configurations, call, "namePrefix", summary)?;
    Ok(connect::ListWorkerConfigurationsResponse {
        worker_configurations: Some(page.items),
        next_token: page.next_token,
    })
}

pub async fn delete(connectors: &Connectors, call: &mut Call) -> Result<connect::DeleteWorkerConfigurationResponse> {
    let Meta { name, arn, .. } = connectors.worker_configurations.find(call.label("arn"))?.meta;
    connectors.check_unused(&format!("worker configuration {name}"), |setup| {
        setup.configuration.as_ref().is_some_and(|reference| reference.worker_configuration_arn == arn)
    })?;
    connectors.worker_configurations.remove(&name).await?;
    Ok(connect::DeleteWorkerConfigurationResponse {
        worker_configuration_arn: Some(arn),
        worker_configuration_state: Some(WorkerConfigurationState::Deleting),
    })
}

fn summary(WorkerConfiguration { meta, description, .. }: &WorkerConfiguration) -> DescribeWorkerConfigurationResponse {
    DescribeWorkerConfigurationResponse {
        creation_time: Some(time(meta.created_ms)),
        description: description.clone(),
        latest_revision: Some(connect::WorkerConfigurationRevisionDescription {
            creation_time: Some(time(meta.created_ms)),
            description: description.clone(),
            properties_file_content: None,
            revision: Some(1),
        }),
        name: Some(meta.name.clone()),
        worker_configuration_arn: Some(meta.arn.clone()),
        worker_configuration_state: Some(WorkerConfigurationState::Active),
    }
}
