//! Configurations and their revisions.

use millrace_aws::tags::Tags;
use millrace_aws::{Blob, Call};
use millrace_aws_model::msk::{self, ConfigurationState};

use crate::clusters::configuration::{Configuration, Revision};
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::error::{Error, Result};
use crate::resource::Meta;
use crate::rest::{self, time};

pub fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeConfigurationResponse> {
    let input: msk::CreateConfigurationRequest = rest::input(call)?;
    let meta = Meta::new(&call.location, "kafka", "configuration", input.name.clone(), Tags::new())?;
    let mut configuration =
        Configuration { meta, kafka_versions: input.kafka_versions.unwrap_or_default(), revisions: Vec::new() };
    configuration.revise(input.description.unwrap_or_default(), &input.server_properties.0)?;

    clusters.configurations.create(&input.name, configuration.clone())?;
    call.name_resource(&configuration.meta.arn);
    Ok(view(&configuration))
}

pub fn update(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeConfigurationResponse> {
    let input: msk::UpdateConfigurationRequest = rest::input(call)?;
    rest::change(&clusters.configurations, call, |configuration| {
        configuration
            .revise(input.description.unwrap_or_default(), &input.server_properties.0)
            .map(|()| view(configuration))
    })
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeConfigurationResponse> {
    Ok(view(&find(clusters, call)?))
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListConfigurationsResponse> {
    let page = rest::list(&clusters.configurations, call, "namePrefix", view)?;
    Ok(msk::ListConfigurationsResponse { configurations: Some(page.items), next_token: page.next_token })
}

pub async fn delete(clusters: &Clusters, call: &mut Call) -> Result<msk::DeleteConfigurationResponse> {
    let Meta { name, arn, .. } = find(clusters, call)?.meta;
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
    Ok(msk::DeleteConfigurationResponse { arn: Some(arn), state: Some(ConfigurationState::Deleting) })
}

pub fn revision(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeConfigurationRevisionResponse> {
    let configuration = find(clusters, call)?;
    let number = call.label("revision").parse().map_err(|_| Error::Invalid("a revision is a whole number".into()))?;
    let revision = configuration.revision(number)?;

    Ok(msk::DescribeConfigurationRevisionResponse {
        arn: Some(configuration.meta.arn.clone()),
        creation_time: Some(time(revision.created_ms)),
        description: Some(revision.description.clone()),
        revision: Some(number),
        server_properties: Some(Blob(revision.properties.clone().into())),
    })
}

pub fn list_revisions(clusters: &Clusters, call: &mut Call) -> Result<msk::ListConfigurationRevisionsResponse> {
    let configuration = find(clusters, call)?;
    let revisions = (1..).zip(&configuration.revisions);
    let page = rest::page(call, revisions.map(|(number, revision)| (number, revision_view(number, revision))))?;
    Ok(msk::ListConfigurationRevisionsResponse { revisions: Some(page.items), next_token: page.next_token })
}

/// MSK's error for a missing configuration, which Terraform waits for after a deletion.
fn find(clusters: &Clusters, call: &Call) -> Result<Configuration> {
    let arn = call.label("arn");
    clusters
        .configurations
        .find(arn)
        .map_err(|_| Error::Invalid(format!("Configuration ARN does not exist: {arn:.300}")))
}

fn view(configuration: &Configuration) -> msk::DescribeConfigurationResponse {
    let Configuration { meta, kafka_versions, revisions } = configuration;
    msk::DescribeConfigurationResponse {
        arn: Some(meta.arn.clone()),
        creation_time: Some(time(meta.created_ms)),
        description: revisions.first().map(|first| first.description.clone()),
        kafka_versions: Some(kafka_versions.clone()),
        latest_revision: revisions.last().map(|last| revision_view(revisions.len(), last)),
        name: Some(meta.name.clone()),
        state: Some(ConfigurationState::Active),
    }
}

fn revision_view(number: usize, revision: &Revision) -> msk::ConfigurationRevision {
    msk::ConfigurationRevision {
        creation_time: time(revision.created_ms),
        description: Some(revision.description.clone()),
        revision: number,
    }
}
