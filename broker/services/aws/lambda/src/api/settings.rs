//! The members that both a creation and an update set, and the checks of the result.

use millrace_aws::{Call, Error, Timestamp};
use millrace_aws_model::lambda::UpdateEventSourceMappingRequest;
use millrace_frontend::cluster::parse;
use millrace_metadata::Image;
use millrace_security::Operation;

use super::lookup::{conflict, invalid, translated};
use super::source::{Source, check_plain};
use crate::documents::{MAPPINGS, Mapping};
use crate::filter::Pattern;
use crate::rules::{Destination, Rules};
use crate::service::Lambda;

/// The ARN for a name, a partial ARN or an ARN, each with an optional version.
pub fn function_arn(call: &Call, given: &str) -> String {
    match given.split_once(":function:") {
        _ if given.starts_with("arn:") => given.to_owned(),
        Some((account, name)) => format!("arn:aws:lambda:{}:{account}:function:{name}", call.location.region),
        None => call.location.arn("lambda", format_args!("function:{}", given.trim_start_matches("function:"))),
    }
}

pub fn apply(
    lambda: &Lambda,
    call: &Call,
    mapping: &mut Mapping,
    request: UpdateEventSourceMappingRequest,
) -> Result<(), Error> {
    let settings = &mut mapping.configuration;
    let changes_filters = request.filter_criteria.is_some() && request.filter_criteria != settings.filter_criteria;
    if let Some(given) = &request.function_name {
        // A client may send back the ARN that this cluster made of a name.
        let arn = Some(function_arn(call, given));
        let is_unchanged = settings.function_arn == arn;
        mapping.is_function_local = !given.contains(":function:") || (is_unchanged && mapping.is_function_local);
        settings.function_arn = arn;
    }
    if request.kms_key_arn.as_ref().is_some_and(|key| !key.is_empty()) {
        lambda.outputs.outbound.settings.volumes.accept("KMSKeyArn").map_err(translated)?;
    }

    macro_rules! replace {
        ($($member:ident),*) => {$(
            settings.$member = request.$member.or(settings.$member.take());
        )*};
    }
    replace!(batch_size, maximum_batching_window_in_seconds, parallelization_factor, tumbling_window_in_seconds);
    replace!(maximum_record_age_in_seconds, maximum_retry_attempts, bisect_batch_on_function_error);
    replace!(filter_criteria, function_response_types, destination_config, kms_key_arn);
    replace!(logging_config, metrics_config, provisioned_poller_config, source_access_configurations);

    // An empty value removes a setting.
    settings.kms_key_arn.take_if(|key| key.is_empty());
    settings.filter_criteria.take_if(|criteria| criteria.filters.as_ref().is_none_or(Vec::is_empty));
    settings.metrics_config.take_if(|config| config.metrics.as_ref().is_none_or(Vec::is_empty));
    settings.provisioned_poller_config.take_if(|config| *config == Default::default());
    let destination = settings.destination_config.get_or_insert_default().on_failure.get_or_insert_default();
    destination.destination.take_if(|arn| arn.is_empty());

    settings.last_modified = Some(Timestamp::now());
    mapping.is_enabled = request.enabled.unwrap_or(mapping.is_enabled);

    // A stored pattern of an earlier release stays valid. `check` reports one that does not parse.
    if changes_filters {
        let filters = mapping.configuration.filter_criteria.iter().flat_map(|it| it.filters.iter().flatten());
        for pattern in filters.filter_map(|it| Pattern::parse(it.pattern.as_ref()?).ok()) {
            pattern.check_satisfiable().map_err(invalid)?;
        }
    }
    Ok(())
}

/// Checks the mapping, and that the caller may read its source and write what it writes.
pub fn check(lambda: &Lambda, call: &Call, image: &Image, mapping: &Mapping) -> Result<(), Error> {
    let rules = Rules::new(mapping.clone()).map_err(invalid)?;

    let source = Source::of(mapping)?;
    source.authorize(call)?;
    if let Some(group) = mapping.consumer_group() {
        call.authorize_group(Operation::Read, group)?;
    }

    if let Some(Destination::Topic(name)) = &rules.destination {
        call.authorize_topic(Operation::Write, name)?;
        check_plain(name)?;
        let topic = image.topic(name);
        let topic =
            topic.ok_or_else(|| invalid(format!("The destination topic {name} does not exist; create it first.")))?;
        if name == source.name() || topic.owner.is_some() {
            return Err(invalid(format!("The destination {name} is the source or a stream; choose another topic.")));
        }
    }
    if lambda.outputs.outbound.settings.lambda_endpoint.is_none() {
        return Err(invalid("An event source mapping requires the broker setting aws.lambda.endpoint."));
    }
    check_unique(image, mapping)
}

pub fn check_unique(image: &Image, mapping: &Mapping) -> Result<(), Error> {
    let others = image.documents().under(MAPPINGS).filter_map(|document| parse::<Mapping>(document).ok());
    for other in others.filter(|other| other.uuid() != mapping.uuid()) {
        let is_same_function = other.configuration.function_arn == mapping.configuration.function_arn;
        if is_same_function && other.source_arn() == mapping.source_arn() && other.topic == mapping.topic {
            let why = format!(
                "The event source and function are already mapped. Please update or delete the existing mapping with UUID {}",
                other.uuid()
            );
            return Err(conflict(why));
        }
        if let Some(group) = mapping.consumer_group().filter(|group| other.consumer_group() == Some(group)) {
            return Err(conflict(format!(
                "The mapping {} has the ConsumerGroupId {group}; choose another.",
                other.uuid()
            )));
        }
    }
    Ok(())
}
