//! The destination that a CreateDeliveryStream or UpdateDestination request asks for.

use millrace_aws_model::firehose::{CreateDeliveryStreamInput, UpdateDestinationInput};
use millrace_aws_model::{InputError, from_json};
use serde_json::{Map, Value};

use super::destination::{DEFAULT_BUFFER_MIB, Destination, Kind, MASKED_QUERY};
use crate::config_error::ConfigError;

/// An update changes only the given members of a structure, at any depth. It replaces these whole, like lists.
const REPLACED: [&str; 2] = ["ColumnToJsonKeyMappings", "EncryptionConfiguration"];
/// These have one of several members.
const CHOICES: [&str; 2] = ["Serializer", "Deserializer"];
/// The default `SizeInMBs` with format conversion or dynamic partitioning.
const LARGE_BUFFER_MIB: usize = 128;

impl Destination {
    pub fn create(request: &CreateDeliveryStreamInput) -> Result<Destination, ConfigError> {
        let given = [
            boxed(&request.s3_destination_configuration).map(Destination::ExtendedS3),
            boxed(&request.extended_s3_destination_configuration).map(Destination::ExtendedS3),
            boxed(&request.redshift_destination_configuration).map(Destination::Redshift),
            boxed(&request.elasticsearch_destination_configuration).map(Destination::Elasticsearch),
            boxed(&request.amazonopensearchservice_destination_configuration).map(Destination::Amazonopensearchservice),
            boxed(&request.splunk_destination_configuration).map(Destination::Splunk),
            boxed(&request.http_endpoint_destination_configuration).map(Destination::HttpEndpoint),
        ];
        let mut destination = only_one(given.into_iter().flatten(), "ExtendedS3DestinationConfiguration")?;

        if let Destination::ExtendedS3(s3) = &mut destination {
            let is_large = s3.data_format_conversion_configuration.as_ref().is_some_and(|it| it.enabled)
                || s3.dynamic_partitioning_configuration.as_ref().is_some_and(|it| it.enabled);
            s3.buffering_hints.size_in_mbs.get_or_insert(if is_large { LARGE_BUFFER_MIB } else { DEFAULT_BUFFER_MIB });
        }
        Ok(destination)
    }

    /// A destination of another kind inherits nothing.
    pub fn update(self, request: &UpdateDestinationInput) -> Result<Destination, ConfigError> {
        let patch = Patch::of(request)?;
        let current = Some(self).filter(|current| current.kind() == patch.kind);
        let mut updated = patch.apply(current.clone().map_or_else(|| Map::new().into(), always_inherited))?;

        if let Destination::ExtendedS3(s3) = &mut updated {
            s3.buffering_hints.size_in_mbs.get_or_insert(DEFAULT_BUFFER_MIB);
        }
        if let Some(current) = &current {
            inherit_cluster(&mut updated, current);
        }

        if updated.url_mut().is_some_and(|url| url.ends_with(MASKED_QUERY)) {
            return Err("the query of the destination's URL is masked; give the whole URL".into());
        }
        if let Some(current) = current {
            inherit_secret(&mut updated, current)?;
        }
        Ok(updated)
    }
}

struct Patch<'a> {
    kind: Kind,
    /// The request's member that holds the changes.
    member: &'static str,
    changes: &'a Value,
}

impl Patch<'_> {
    fn of(request: &UpdateDestinationInput) -> Result<Patch<'_>, ConfigError> {
        let members = [
            (Kind::ExtendedS3, "S3DestinationUpdate", &request.s3_destination_update),
            (Kind::ExtendedS3, "ExtendedS3DestinationUpdate", &request.extended_s3_destination_update),
            (Kind::Redshift, "RedshiftDestinationUpdate", &request.redshift_destination_update),
            (Kind::Elasticsearch, "ElasticsearchDestinationUpdate", &request.elasticsearch_destination_update),
            (
                Kind::Amazonopensearchservice,
                "AmazonopensearchserviceDestinationUpdate",
                &request.amazonopensearchservice_destination_update,
            ),
            (Kind::Splunk, "SplunkDestinationUpdate", &request.splunk_destination_update),
            (Kind::HttpEndpoint, "HttpEndpointDestinationUpdate", &request.http_endpoint_destination_update),
        ];
        let given = members
            .into_iter()
            .filter_map(|(kind, member, changes)| Some(Patch { kind, member, changes: changes.as_ref()? }));
        only_one(given, "ExtendedS3DestinationUpdate")
    }

    /// Validates the result as a whole configuration.
    fn apply(&self, mut members: Value) -> Result<Destination, InputError> {
        merge(&mut members, self.changes);
        let json = members.to_string().into_bytes();

        let mut decoded = match self.kind {
            Kind::ExtendedS3 => from_json(&json).map(Box::new).map(Destination::ExtendedS3),
            Kind::Redshift => from_json(&json).map(Box::new).map(Destination::Redshift),
            Kind::Elasticsearch => from_json(&json).map(Box::new).map(Destination::Elasticsearch),
            Kind::Amazonopensearchservice => from_json(&json).map(Box::new).map(Destination::Amazonopensearchservice),
            Kind::Splunk => from_json(&json).map(Box::new).map(Destination::Splunk),
            Kind::HttpEndpoint => from_json(&json).map(Box::new).map(Destination::HttpEndpoint),
        };

        if let Err(InputError::Violation(violation)) = &mut decoded {
            let separator = if violation.path.is_empty() { "" } else { "." };
            violation.path = format!("{}{separator}{}", self.member, violation.path);
        }
        decoded
    }
}

fn boxed<T: Clone>(member: &Option<T>) -> Option<Box<T>> {
    member.clone().map(Box::new)
}

fn only_one<T>(mut given: impl Iterator<Item = T>, example: &str) -> Result<T, ConfigError> {
    match (given.next(), given.next()) {
        (Some(one), None) => Ok(one),
        _ => Err(format!("specify exactly one destination, such as {example}").into()),
    }
}

fn merge(current: &mut Value, update: &Value) {
    let (Some(members), Some(changes)) = (current.as_object_mut(), update.as_object()) else {
        *current = update.clone();
        return;
    };

    for (name, change) in changes.iter().filter(|(_, change)| !change.is_null()) {
        let name = match name.as_str() {
            "S3Update" => "S3Configuration",
            "S3BackupUpdate" => "S3BackupConfiguration",
            other => other,
        };
        let member = members.entry(name).or_insert(Value::Null);
        if let (Some(stored), Some(given)) = (member.as_object_mut(), change.as_object()) {
            stored.retain(|inner, _| is_inherited(name, inner, given));
        }
        merge(member, change);
    }
}

/// Whether `member` of `structure` survives an update that has the `given` members.
fn is_inherited(structure: &str, member: &str, given: &Map<String, Value>) -> bool {
    if CHOICES.contains(&structure) {
        return given.is_empty() || given.contains_key(member);
    }
    // As on AWS, a ProcessingConfiguration without processors removes them.
    !REPLACED.contains(&structure) && member != "Processors"
}

/// All members but those of [`inherit_cluster`] and [`inherit_secret`].
fn always_inherited(mut current: Destination) -> Value {
    if let Some(credential) = current.credential() {
        *credential.secret = None;
    }
    if let Destination::Elasticsearch(search) | Destination::Amazonopensearchservice(search) = &mut current {
        search.domain_arn = None;
        search.cluster_endpoint = None;
    }
    current.to_json()
}

/// An update that gives `DomainARN` or `ClusterEndpoint` replaces both.
fn inherit_cluster(updated: &mut Destination, current: &Destination) {
    if let Destination::Elasticsearch(updated) | Destination::Amazonopensearchservice(updated) = updated
        && let Destination::Elasticsearch(current) | Destination::Amazonopensearchservice(current) = current
        && updated.domain_arn.is_none()
        && updated.cluster_endpoint.is_none()
    {
        updated.domain_arn.clone_from(&current.domain_arn);
        updated.cluster_endpoint.clone_from(&current.cluster_endpoint);
    }
}

fn inherit_secret(updated: &mut Destination, mut current: Destination) -> Result<(), ConfigError> {
    let Some(stored) = current.credential().filter(|it| it.secret.is_some()) else { return Ok(()) };
    let Some(missing) = updated.credential().filter(|it| it.secret.is_none()) else { return Ok(()) };

    if server(missing.address) != server(stored.address) {
        let name = stored.name;
        return Err(format!("the stored {name} is not sent to another host or port; give {name} again").into());
    }
    *missing.secret = stored.secret.take();
    Ok(())
}

/// The scheme, host and port of a URL, or all of its text if it is malformed.
fn server(text: &str) -> String {
    match reqwest::Url::parse(text) {
        Ok(url) if url.origin().is_tuple() => url.origin().ascii_serialization(),
        // A JDBC URL, without its database. Its options can turn TLS off.
        _ => {
            let (address, options) = text.split_once('?').unwrap_or((text, ""));
            format!("{}?{options}", address.rsplit_once('/').map_or(address, |(server, _)| server))
        }
    }
}
