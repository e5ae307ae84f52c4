//! AlterConfigs and IncrementalAlterConfigs (`ConfigurationControlManager`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind, Heartbeat};
use millrace_metadata::config::{self, ConfigDef, Kind, TopicConfig};
use millrace_metadata::features::{self, SCHEMA_REGISTRY};
use millrace_metadata::limits::{CLIENT_METRICS_MAX, GROUP_CONFIGS_MAX};
use millrace_metadata::maintenance::MAINTENANCE_BROKERS;
use millrace_metadata::names::validate_topic_name;
use millrace_metadata::tiering::enables_tiering;
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Image, Record, ResourceKind};

use crate::election::sweep_topics;
use crate::service_topics::{POLICY, check_policy};
use crate::validation::{distinct, invalid_request, limit_reached};
use crate::{Defaults, Draft, disable_tiering, last_tiered_topic, maintenance, tiering};

const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN: &str = "unclean.leader.election.enable";

type Values = BTreeMap<String, String>;

/// Alters each resource atomically. A resource that is listed twice gets one result, an error.
pub(crate) fn alter(
    draft: &mut Draft,
    changes: &[ConfigChange],
    defaults: &Defaults,
) -> Vec<(ConfigResource, Result<(), ApiError>)> {
    let results = distinct(changes, "resource", |change| &change.resource).into_iter().map(|(change, unique)| {
        (change.resource.clone(), unique.and_then(|()| alter_for_client(draft, change, defaults)))
    });
    results.collect()
}

fn alter_for_client(draft: &mut Draft, change: &ConfigChange, defaults: &Defaults) -> Result<(), ApiError> {
    if draft.image().links().is_empty() {
        return alter_one(draft, change, defaults);
    }

    let before = draft.image().clone();
    draft.atomically(|draft| {
        alter_one(draft, change, defaults)?;
        crate::read_only::check_settings(&before, draft.image(), &change.resource)
    })
}

pub(crate) fn alter_one(draft: &mut Draft, change: &ConfigChange, defaults: &Defaults) -> Result<(), ApiError> {
    let resource = &change.resource;
    let before = draft.image().config(resource).map_or_else(Values::new, |c| (**c).clone());
    let mut after = if change.replace { Values::new() } else { before.clone() };
    let mut touched = BTreeSet::new();

    for op in &change.ops {
        if !touched.insert(op.key.clone()) {
            return Err(invalid_request(format!("The request changes {} more than once.", op.key)));
        }

        let mut value = new_value(resource, op, before.get(&op.key), defaults)?;
        if resource.kind == ResourceKind::Broker && op.key == MAINTENANCE_BROKERS {
            value = maintenance::normalize(draft.image(), resource, value.as_deref().unwrap_or_default())?;
        }
        match value {
            Some(value) => after.insert(op.key.clone(), value),
            None => after.remove(&op.key),
        };
    }

    check_min_isr_scope(resource, &before, &after)?;
    validate(draft.image(), resource, &after, touched.iter(), defaults)?;
    exists(draft.image(), resource)?;
    check_fixed_settings(draft.image(), resource, &before, &after)?;

    let is_new = before.is_empty() && !after.is_empty();
    // Group configs may precede their group, so nothing else bounds their number.
    if is_new && resource.kind == ResourceKind::Group && draft.image().group_config_count() >= GROUP_CONFIGS_MAX {
        return Err(limit_reached(format!("The limit of {GROUP_CONFIGS_MAX} groups with settings is reached.")));
    }
    if is_new
        && resource.kind == ResourceKind::ClientMetrics
        && draft.image().configs_of(resource.kind).count() >= CLIENT_METRICS_MAX
    {
        return Err(limit_reached(format!("The limit of {CLIENT_METRICS_MAX} subscriptions is reached; delete one.")));
    }

    let in_maintenance = draft.image().brokers_in_maintenance();
    let is_switched = resource.kind == ResourceKind::Topic && enables_tiering(&before) != enables_tiering(&after);
    let switched = draft.image().topic(&resource.name).filter(|_| is_switched).cloned();
    if let Some(topic) = switched.as_ref().filter(|_| enables_tiering(&before)) {
        last_tiered_topic::check(draft.image(), topic.id)?;
        disable_tiering::begin(draft, topic);
    }

    for (key, value) in &after {
        // A broker reloads the file that a setting points to, such as a key store, even if the value is unchanged.
        let reload = resource.kind == ResourceKind::Broker && touched.contains(key);
        if before.get(key) != Some(value) || reload {
            draft.push(Record::config(resource.clone(), key, Some(value.clone())));
        }
    }

    for key in before.keys().filter(|key| !after.contains_key(*key)) {
        draft.push(Record::config(resource.clone(), key, None));
    }

    if let Some(topic) = switched.filter(|_| enables_tiering(&after)) {
        disable_tiering::cancel(draft, &topic, defaults);
    }
    update_partitions(draft, resource, &before, &after, defaults);
    if touched.contains(MAINTENANCE_BROKERS) || in_maintenance != draft.image().brokers_in_maintenance() {
        maintenance::move_leaders(draft, &in_maintenance, defaults);
    }
    Ok(())
}

/// Sets the cluster-wide `min.insync.replicas` if it is unset. It takes the larger of this broker's and the
/// controller's value, so that no write gets fewer replicas than before.
///
/// The controller and all leaders must use the same value. A leader with a lower one would commit without replicas that
/// the controller still considers complete and may elect. The first heartbeat therefore records it, before any topic
/// can exist, and the nodes' static values no longer apply. Kafka's `maybeGenerateElrSafetyRecords` uses the
/// controller's value alone.
pub(crate) fn init_cluster_min_isr(draft: &mut Draft, beat: &Heartbeat, defaults: &Defaults) {
    let known = draft.image().cluster_config().is_some_and(|values| values.contains_key(MIN_ISR));
    let Some(reported) = beat.min_insync_replicas.filter(|_| !known) else {
        return;
    };

    // Earlier versions allowed per-broker values.
    let per_broker = draft.image().configs_of(ResourceKind::Broker).filter(|(_, values)| values.contains_key(MIN_ISR));
    let per_broker: Vec<ConfigResource> = per_broker.map(|(resource, _)| resource.clone()).collect();
    let value = reported.max(defaults.topic.0.min_insync_replicas).to_string();
    draft.push(Record::config(ConfigResource::new(ResourceKind::Broker, ""), MIN_ISR, Some(value)));
    for resource in per_broker {
        draft.push(Record::config(resource, MIN_ISR, None));
    }
}

/// Rejects changes that would let `min.insync.replicas` differ between brokers.
fn check_min_isr_scope(resource: &ConfigResource, before: &Values, after: &Values) -> Result<(), ApiError> {
    let was = before.get(MIN_ISR);
    let is = after.get(MIN_ISR);
    let why = match (resource.kind, resource.name.is_empty()) {
        (ResourceKind::Broker, true) if was.is_some() && is.is_none() => {
            "The cluster's min.insync.replicas cannot be removed; set it to another number."
        }
        (ResourceKind::Broker, false) if is.is_some() && is != was => {
            "min.insync.replicas is the same for all brokers; set it for the cluster (--entity-default) or for a topic."
        }
        _ => return Ok(()),
    };

    Err(ApiError::new(ErrorCode::InvalidConfig, why))
}

/// Updates the affected partitions in the same decision. A lower min ISR lets the high watermark advance without the
/// ELR members, so they lose eligibility (Kafka's `handleMinIsrConfigUpdate`). Newly allowed unclean elections run
/// immediately.
fn update_partitions(
    draft: &mut Draft,
    resource: &ConfigResource,
    before: &Values,
    after: &Values,
    defaults: &Defaults,
) {
    let affected = match resource.kind {
        ResourceKind::Topic => Some(resource.name.as_str()),
        ResourceKind::Broker if resource.name.is_empty() => None,
        ResourceKind::Broker | ResourceKind::Group | ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => return,
    };
    if before.get(MIN_ISR) != after.get(MIN_ISR) {
        sweep_topics(draft, defaults, affected, |p| !p.elr.is_empty());
    }
    if before.get(UNCLEAN) != after.get(UNCLEAN) {
        sweep_topics(draft, defaults, affected, |p| !p.has_leader());
    }
}

fn new_value(
    resource: &ConfigResource,
    op: &ConfigOp,
    current: Option<&String>,
    defaults: &Defaults,
) -> Result<Option<String>, ApiError> {
    match op.op {
        ConfigOpKind::Set => Ok(Some(required_value(op)?)),
        ConfigOpKind::Delete => Ok(None),
        ConfigOpKind::Append | ConfigOpKind::Subtract => {
            let value = required_value(op)?;
            let Some(default) = list_default(resource, &op.key, defaults) else {
                let text = format!("{} is not a list: nothing can be appended or subtracted.", op.key);
                return Err(ApiError::new(ErrorCode::InvalidConfig, text));
            };

            let mut items: Vec<&str> = config::list_items(current.unwrap_or(&default));
            items.retain(|item| !item.is_empty());
            for item in value.split(',') {
                if op.op == ConfigOpKind::Subtract {
                    items.retain(|i| *i != item);
                } else if !items.contains(&item) {
                    items.push(item);
                }
            }
            Ok(Some(items.join(",")))
        }
    }
}

fn required_value(op: &ConfigOp) -> Result<String, ApiError> {
    op.value.clone().ok_or_else(|| invalid_request(format!("The request has no value for {}.", op.key)))
}

/// The default of a list setting, or `None` if the setting is not a list.
fn list_default(resource: &ConfigResource, key: &str, defaults: &Defaults) -> Option<String> {
    let def = definition(resource.kind, key).filter(|def| def.kind == Kind::List)?;
    if key == "cleanup.policy" && resource.kind == ResourceKind::Topic {
        let policy = defaults.topic.0.cleanup_policy;
        let items = [(policy.compact, "compact"), (policy.delete, "delete")];
        return Some(items.iter().filter(|(on, _)| *on).map(|(_, name)| *name).collect::<Vec<_>>().join(","));
    }
    Some(def.default.unwrap_or("").to_owned())
}

/// Validates a resource's name and resulting values. `altered` lists the keys that the request changes.
pub(crate) fn validate<'a>(
    image: &Image,
    resource: &ConfigResource,
    values: &Values,
    altered: impl Iterator<Item = &'a String>,
    defaults: &Defaults,
) -> Result<(), ApiError> {
    validate_name(resource)?;
    for key in altered {
        if let Some(value) = values.get(key) {
            validate_value(resource, key, value)?;
        }
    }
    if resource.kind == ResourceKind::Topic {
        let config = TopicConfig::resolve(values, &defaults.topic);
        tiering::check_topic(image, &resource.name, &config)?;
        if config.schemas.is_enabled() {
            features::require(image, SCHEMA_REGISTRY, "Topics that validate schema ids")
                .map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.message))?;
        }
        config::check_consistency(&config).map_err(|why| ApiError::new(ErrorCode::InvalidConfig, why))?;
    }
    Ok(())
}

fn definition(kind: ResourceKind, key: &str) -> Option<&'static ConfigDef> {
    match kind {
        ResourceKind::Topic => config::find(config::topic::TABLE, key),
        ResourceKind::Group => config::find(config::group::TABLE, key),
        ResourceKind::Broker => config::broker::find(config::broker::base_name(key).unwrap_or(key)),
        ResourceKind::ClientMetrics => config::find(config::client_metrics::TABLE, key),
        ResourceKind::BrokerLogger => None,
    }
}

fn validate_value(resource: &ConfigResource, key: &str, value: &str) -> Result<(), ApiError> {
    match resource.kind {
        ResourceKind::Topic => config::validate_topic(&resource.name, key, value),
        ResourceKind::Group => config::validate_group(key, value),
        ResourceKind::ClientMetrics => config::validate_client_metrics(key, value),
        // Valid broker values depend on the broker's static config, so the broker validates them before forwarding.
        ResourceKind::Broker | ResourceKind::BrokerLogger => Ok(()),
    }
}

fn validate_name(resource: &ConfigResource) -> Result<(), ApiError> {
    match resource.kind {
        ResourceKind::Topic if resource.name.is_empty() => {
            Err(invalid_request("There are no default topic resources."))
        }
        ResourceKind::Topic => validate_topic_name(&resource.name),
        ResourceKind::Broker if resource.name.is_empty() => Ok(()),
        ResourceKind::Broker => match resource.name.parse::<i32>() {
            Ok(id) if id >= 0 => Ok(()),
            _ => Err(invalid_request(format!("'{}' is not a broker id.", resource.name))),
        },
        ResourceKind::Group if resource.name.is_empty() => {
            Err(invalid_request("There are no default group resources."))
        }
        ResourceKind::ClientMetrics if resource.name.is_empty() => Err(invalid_request("A subscription needs a name.")),
        ResourceKind::Group | ResourceKind::ClientMetrics => Ok(()),
        // Logger levels live in the broker's memory.
        ResourceKind::BrokerLogger => {
            Err(invalid_request(format!("The controller keeps no configuration of {} resources.", resource.kind)))
        }
    }
}

/// The schema registry and a stream's readers expect every record, and the latter its arrival time.
fn check_fixed_settings(
    image: &Image,
    resource: &ConfigResource,
    before: &Values,
    after: &Values,
) -> Result<(), ApiError> {
    let topic = image.topic(&resource.name).filter(|_| resource.kind == ResourceKind::Topic);
    if topic.is_some() && before.get(POLICY) != after.get(POLICY) {
        check_policy(image, &resource.name, after.get(POLICY))?;
    }

    let is_owned = topic.is_some_and(|topic| topic.owner.is_some());
    let fixed = [POLICY, "message.timestamp.type"];
    match fixed.into_iter().find(|key| is_owned && before.get(*key) != after.get(*key)) {
        Some(key) => {
            let value = before.get(key).map_or("its default", String::as_str);
            let why = format!("{} stores a stream, so {key} must stay {value}.", resource.name);
            Err(ApiError::new(ErrorCode::InvalidConfig, why))
        }
        None => Ok(()),
    }
}

fn exists(image: &Image, resource: &ConfigResource) -> Result<(), ApiError> {
    match resource.kind {
        ResourceKind::Topic if image.topic(&resource.name).is_none() => {
            let text = format!("The topic '{}' does not exist.", resource.name);
            Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text))
        }
        ResourceKind::Broker if !resource.name.is_empty() && !is_registered(image, &resource.name) => {
            let text = format!("No broker or controller with id {} is registered.", resource.name);
            Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text))
        }
        _ => Ok(()),
    }
}

fn is_registered(image: &Image, node: &str) -> bool {
    node.parse().is_ok_and(|id| image.broker(id).is_some() || image.controller(id).is_some())
}
