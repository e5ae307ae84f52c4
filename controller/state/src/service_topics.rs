//! Refuses the changes of a topic that would break the service that keeps its state there.

use std::borrow::Cow;

use millrace_metadata::command::NewTopic;
use millrace_metadata::names::{LEASE_TABLES, SCHEMAS};
use millrace_metadata::schemas_topic::{CONFIGS, is_served};
use millrace_metadata::{ApiError, ErrorCode, Image, TopicImage};

pub(crate) const POLICY: &str = "cleanup.policy";

/// Gives `_schemas` the registry's defaults instead of the cluster's.
pub(crate) fn complete<'a>(image: &Image, requested: &'a NewTopic) -> Result<Cow<'a, NewTopic>, ApiError> {
    if !is_served(image, &requested.name) {
        return Ok(Cow::Borrowed(requested));
    }
    if requested.partitions > 1 || requested.assignments.len() > 1 {
        check_partitions(image, &requested.name)?;
    }

    let mut topic = requested.clone();
    if topic.partitions == -1 && topic.assignments.is_empty() {
        topic.partitions = 1;
    }
    for (key, value) in CONFIGS {
        if topic.configs.iter().all(|(given, _)| given != key) {
            topic.configs.push((key.to_owned(), Some(value.to_owned())));
        }
    }

    for (_, policy) in topic.configs.iter().filter(|(key, _)| key == POLICY) {
        check_policy(image, &topic.name, policy.as_ref())?;
    }
    Ok(Cow::Owned(topic))
}

/// For a request that asks for several partitions.
pub(crate) fn check_partitions(image: &Image, topic: &str) -> Result<(), ApiError> {
    if !is_served(image, topic) {
        return Ok(());
    }
    let why = format!("{SCHEMAS} stores the schema registry, so it must have one partition.");
    Err(ApiError::new(ErrorCode::InvalidPartitions, why))
}

pub(crate) fn check_policy(image: &Image, topic: &str, policy: Option<&String>) -> Result<(), ApiError> {
    if !is_served(image, topic) || policy.is_some_and(|policy| policy.trim() == "compact") {
        return Ok(());
    }
    let why = format!("{SCHEMAS} stores the schema registry, so {POLICY} must be compact.");
    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// A topic to which its service cannot write must remain deletable.
pub(crate) fn check_deletion(image: &Image, topic: &TopicImage) -> Result<(), ApiError> {
    if &*topic.name == LEASE_TABLES && topic.owner.is_some() {
        let why = format!("{LEASE_TABLES} stores the checkpoints of all KCL applications; use DeleteTable.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, why));
    }

    let is_usable = topic.partitions.len() == 1 && topic.owner.is_none() && !topic.is_read_only();
    if !is_usable || !is_served(image, &topic.name) {
        return Ok(());
    }

    let why = format!(
        "{SCHEMAS} stores the schema registry. To delete all schemas, first restart every broker without \
         schema.registry.listeners."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}
