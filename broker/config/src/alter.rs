//! Validates config changes on the broker before they go to the controller (`ConfigAdminManager.scala`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::config::{self, Kind, broker, group, list_items};
use millrace_metadata::{ApiError, ConfigResource, ErrorCode, Image, NodeId, ResourceKind};

use crate::dynamic::LiveConfig;
use crate::listener_changes::changes_sasl_users;
use crate::settings::definition;

#[doc(hidden)]
pub use crate::compat::in_alter::*;

/// One unvalidated resource of a request, with wire codes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceRequest {
    pub kind: i8,
    pub name: String,
    pub ops: Vec<OpRequest>,
    /// Replaces all existing values, as the legacy AlterConfigs API does.
    pub replace: bool,
}

/// One operation on a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpRequest {
    pub key: String,
    pub op: i8,
    pub value: Option<String>,
}

/// The action for a validated change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Plan {
    /// Forward the change to the controller.
    Submit(ConfigChange),
    /// Set log levels on this broker. `None` inherits the root logger's level.
    Loggers(Vec<(String, Option<String>)>),
}

/// The operation codes (`AlterConfigOp.OpType`).
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn invalid_request(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn invalid_config(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, text)
}

/// Resources that appear more than once in the request. Every occurrence is rejected.
pub fn duplicate_resources(request: &[ResourceRequest]) -> BTreeSet<(i8, String)> {
    let mut seen = BTreeSet::new();
    let key = |r: &ResourceRequest| (r.kind, r.name.clone());
    request.iter().map(key).filter(|key| !seen.insert(key.clone())).collect()
}

/// Validates one resource, with the checks in Kafka's order.
pub fn plan(request: &ResourceRequest, node_id: NodeId, image: &Image, live: &LiveConfig) -> Result<Plan, ApiError> {
    check_ops(request)?;
    let Some(kind) = ResourceKind::from_code(request.kind) else {
        return Err(unknown_resource_type(request.kind));
    };

    match kind {
        // The legacy AlterConfigs API does not support loggers.
        ResourceKind::BrokerLogger if request.replace => Err(unknown_resource_type(request.kind)),
        ResourceKind::BrokerLogger => {
            check_broker_id(&request.name, node_id)?;
            loggers(request).map(Plan::Loggers)
        }
        ResourceKind::Broker => {
            if !request.name.is_empty() {
                check_broker_id(&request.name, node_id)?;
            }
            let mut change = change(kind, request)?;
            let values = check_broker(&change, live)?;
            resolve_security_lists(&mut change, &values);
            Ok(Plan::Submit(change))
        }
        ResourceKind::Group => {
            let change = change(kind, request)?;
            check_group(&change, image, live)?;
            Ok(Plan::Submit(change))
        }
        ResourceKind::Topic => {
            let change = change(kind, request)?;
            let set = change.ops.iter().filter(|op| op.op == ConfigOpKind::Set);
            set.filter_map(|op| Some((op, op.value.as_ref()?)))
                .try_for_each(|(op, value)| live.check_topic(&op.key, value))?;
            Ok(Plan::Submit(change))
        }
        ResourceKind::ClientMetrics => Ok(Plan::Submit(change(kind, request)?)),
    }
}

/// Like [`plan`], on a controller, to which clients send the changes of every node (KIP-919). It cannot check a value
/// against another node's files and static settings; a node keeps its previous configuration if they conflict.
pub fn plan_on_controller(
    request: &ResourceRequest,
    node_id: NodeId,
    image: &Image,
    live: &LiveConfig,
) -> Result<Plan, ApiError> {
    let is_other_node = request.name.parse::<NodeId>().is_ok_and(|id| id != node_id);
    if ResourceKind::from_code(request.kind) != Some(ResourceKind::Broker) || !is_other_node {
        return plan(request, node_id, image, live);
    }
    check_ops(request)?;
    if let Some(op) = request.ops.iter().find(|op| op.op != DELETE && changes_sasl_users(&op.key)) {
        let why = format!("Only node {} can check {}; send the request to that node.", request.name, op.key);
        return Err(invalid_request(why));
    }

    let change = change(ResourceKind::Broker, request)?;
    let before = image.config(&change.resource).map(|values| (**values).clone()).unwrap_or_default();
    broker_values(&change, before, live)?;
    Ok(Plan::Submit(change))
}

fn check_ops(request: &ResourceRequest) -> Result<(), ApiError> {
    let mut keys = BTreeSet::new();
    if request.ops.iter().any(|op| !keys.insert(op.key.as_str())) {
        return Err(invalid_request("The request changes a key more than once."));
    }
    let nulls: Vec<&str> =
        request.ops.iter().filter(|op| op.op != DELETE && op.value.is_none()).map(|op| op.key.as_str()).collect();
    if !nulls.is_empty() {
        return Err(invalid_request(format!("The request has no value for {}.", nulls.join(", "))));
    }
    Ok(())
}

fn unknown_resource_type(code: i8) -> ApiError {
    invalid_request(format!("Resource type {code} is unknown or cannot be altered."))
}

/// A broker resource must name this broker, because clients route these requests themselves.
pub fn check_broker_id(name: &str, node_id: NodeId) -> Result<(), ApiError> {
    match name.parse::<NodeId>() {
        Err(_) => Err(invalid_request(format!("'{name}' is not a broker id."))),
        Ok(id) if id != node_id => {
            Err(invalid_request(format!("This is broker {node_id}; send requests for broker {id} to that broker.")))
        }
        Ok(_) => Ok(()),
    }
}

fn change(kind: ResourceKind, request: &ResourceRequest) -> Result<ConfigChange, ApiError> {
    let op = |op: &OpRequest| {
        Ok(ConfigOp {
            key: op.key.clone(),
            op: match op.op {
                SET => ConfigOpKind::Set,
                DELETE => ConfigOpKind::Delete,
                APPEND => ConfigOpKind::Append,
                SUBTRACT => ConfigOpKind::Subtract,
                other => return Err(invalid_request(format!("Unknown config operation {other}."))),
            },
            value: op.value.clone(),
        })
    };

    Ok(ConfigChange {
        resource: ConfigResource::new(kind, request.name.clone()),
        ops: request.ops.iter().map(op).collect::<Result<_, ApiError>>()?,
        replace: request.replace,
    })
}

/// Looks up the type and default of a setting.
type DefaultOf<'a> = &'a dyn Fn(&str) -> Result<(Kind, String), ApiError>;

/// Returns the resource's values after the change, and the keys that the change sets.
fn apply_ops(
    change: &ConfigChange,
    before: BTreeMap<String, String>,
    default_of: DefaultOf<'_>,
) -> Result<(BTreeMap<String, String>, BTreeSet<String>), ApiError> {
    let mut values = if change.replace { BTreeMap::new() } else { before };
    let mut set = BTreeSet::new();
    for op in &change.ops {
        let given = op.value.clone().unwrap_or_default();
        match op.op {
            ConfigOpKind::Delete => {
                values.remove(&op.key);
                continue;
            }
            ConfigOpKind::Set => values.insert(op.key.clone(), given),
            ConfigOpKind::Append | ConfigOpKind::Subtract => {
                let (kind, default) = default_of(&op.key)?;
                if kind != Kind::List {
                    return Err(invalid_config(format!(
                        "{} is not a list and does not support APPEND or SUBTRACT.",
                        op.key
                    )));
                }

                let current = values.get(&op.key).cloned().unwrap_or(default);
                let mut items: Vec<&str> = list_items(&current);
                for item in list_items(&given) {
                    items.retain(|i| *i != item);
                    if op.op == ConfigOpKind::Append {
                        items.push(item);
                    }
                }
                values.insert(op.key.clone(), items.join(","))
            }
        };

        set.insert(op.key.clone());
    }

    Ok((values, set))
}

/// Returns the dynamic values after the change.
fn check_broker(change: &ConfigChange, live: &LiveConfig) -> Result<BTreeMap<String, String>, ApiError> {
    let per_broker = !change.resource.name.is_empty();
    let before = if per_broker { live.broker_values() } else { live.cluster_values() };
    let values = broker_values(change, before, live)?;
    live.try_change(&values, per_broker).map_err(|error| invalid_request(error.to_string()))?;
    Ok(values)
}

/// Turns APPEND and SUBTRACT of a TLS or SASL list into SET. The controller would start from Kafka's default instead of
/// this broker's static value, and so enable what the broker had disabled.
fn resolve_security_lists(change: &mut ConfigChange, values: &BTreeMap<String, String>) {
    for op in &mut change.ops {
        let is_security =
            definition(&op.key).is_some_and(|def| def.name.starts_with("ssl.") || def.name.starts_with("sasl."));
        if is_security && matches!(op.op, ConfigOpKind::Append | ConfigOpKind::Subtract) {
            op.op = ConfigOpKind::Set;
            op.value = values.get(&op.key).cloned();
        }
    }
}

/// The dynamic values after the change. Each value that it sets is validated on its own.
fn broker_values(
    change: &ConfigChange,
    before: BTreeMap<String, String>,
    live: &LiveConfig,
) -> Result<BTreeMap<String, String>, ApiError> {
    let per_broker = !change.resource.name.is_empty();
    let explicit = |key: &str| live.settings().explicit(key).map(|set| set.value.clone());
    let default_of = |key: &str| {
        let def = definition(key).ok_or_else(|| invalid_config(format!("{key} is not a broker setting")))?;
        let inherited = || broker::base_name(key).and_then(|base| live.broker_value(base).or_else(|| explicit(base)));
        Ok((def.kind, explicit(key).or_else(inherited).unwrap_or_else(|| def.default.unwrap_or("").to_owned())))
    };

    let (values, set) = apply_ops(change, before, &default_of)?;
    for key in &set {
        if broker::split_listener_prefix(key).is_some_and(|(listener, _)| listener.contains(char::is_uppercase)) {
            return Err(invalid_config(format!("{key} would have no effect; write the listener's name in lower case")));
        }
        if let Some(value) = values.get(key) {
            config::validate_broker(key, value, per_broker)?;
        }
    }

    Ok(values)
}

fn check_group(change: &ConfigChange, image: &Image, live: &LiveConfig) -> Result<(), ApiError> {
    let before = image.config(&change.resource).map(|values| (**values).clone()).unwrap_or_default();
    let default_of = |key: &str| match config::find(group::TABLE, key) {
        Some(def) => Ok((def.kind, def.default.unwrap_or("").to_owned())),
        None => Err(invalid_config(format!("Unknown group config name: {key}"))),
    };
    let (values, set) = apply_ops(change, before, &default_of)?;
    let number = |key: &str| live.broker_number(key);

    for key in &set {
        let Some(value) = values.get(key) else {
            continue;
        };

        config::validate_group(key, value)?;
        let (low, high) = group::bounds(key);
        let Ok(given) = value.trim().parse::<i64>() else {
            continue;
        };

        let outside = |bound: Option<&'static str>, violates: &dyn Fn(i64) -> bool| {
            bound.and_then(|name| Some((name, number(name)?))).filter(|(_, limit)| violates(*limit))
        };
        if let Some((name, limit)) = outside(low, &|limit| given < limit) {
            return Err(invalid_config(format!("{key} must not be less than {name}={limit}")));
        }
        if let Some((name, limit)) = outside(high, &|limit| given > limit) {
            return Err(invalid_config(format!("{key} must not be greater than {name}={limit}")));
        }
    }

    check_sessions(&values, &number)
}

/// A member must be able to send more than one heartbeat within its session.
fn check_sessions(values: &BTreeMap<String, String>, number: &dyn Fn(&str) -> Option<i64>) -> Result<(), ApiError> {
    for kind in ["consumer", "share", "streams"] {
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        let value = |key: &str| {
            let inherited = || group::synonym(key).and_then(number);
            values.get(key).and_then(|v| v.trim().parse::<i64>().ok()).or_else(inherited)
        };
        if let (Some(a), Some(b)) = (value(&session), value(&heartbeat))
            && a <= b
        {
            return Err(invalid_config(format!("{session}={a} must be greater than {heartbeat}={b}")));
        }
    }

    Ok(())
}

fn loggers(request: &ResourceRequest) -> Result<Vec<(String, Option<String>)>, ApiError> {
    let one = |op: &OpRequest| match op.op {
        SET => Ok((op.key.clone(), op.value.clone())),
        DELETE => Ok((op.key.clone(), None)),
        APPEND | SUBTRACT => Err(invalid_request("Log levels support only SET and DELETE.")),
        other => Err(invalid_request(format!("Unknown config operation {other}."))),
    };
    request.ops.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    fn live() -> LiveConfig {
        LiveConfig::new(Settings::load(None, std::iter::empty(), &[]).unwrap()).unwrap()
    }

    fn resource(kind: i8, name: &str, ops: &[(&str, i8, Option<&str>)]) -> ResourceRequest {
        let op = |(key, op, value): &(&str, i8, Option<&str>)| OpRequest {
            key: (*key).to_owned(),
            op: *op,
            value: value.map(str::to_owned),
        };
        ResourceRequest { kind, name: name.to_owned(), ops: ops.iter().map(op).collect(), replace: false }
    }

    fn code(request: &ResourceRequest) -> ErrorCode {
        plan(request, 1, &Image::default(), &live()).err().map_or(ErrorCode::None, |e| e.code)
    }

    #[test]
    fn broker_changes() {
        let broker = |name: &str, ops: &[(&str, i8, Option<&str>)]| code(&resource(4, name, ops));
        assert_eq!(broker("", &[("log.retention.ms", SET, Some("1000"))]), ErrorCode::None);
        assert_eq!(broker("1", &[("log.retention.ms", DELETE, None)]), ErrorCode::None);
        assert_eq!(broker("2", &[("log.retention.ms", SET, Some("1000"))]), ErrorCode::InvalidRequest);
        assert_eq!(broker("x", &[]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("log.retention.ms", SET, Some("soon"))]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("num.partitions", SET, Some("2"))]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("log.retention.ms", APPEND, Some("2"))]), ErrorCode::InvalidConfig);
        assert_eq!(broker("1", &[("log.retention.ms", SET, None)]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("log.retention.ms", 9, Some("1"))]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("a", DELETE, None), ("a", DELETE, None)]), ErrorCode::InvalidRequest);
        assert_eq!(broker("1", &[("log.cleaner.max.compaction.lag.ms", SET, Some("1"))]), ErrorCode::None);
        let conflict = [
            ("log.cleaner.max.compaction.lag.ms", SET, Some("1")),
            ("log.cleaner.min.compaction.lag.ms", SET, Some("2")),
        ];
        assert_eq!(broker("1", &conflict), ErrorCode::InvalidRequest);
    }

    #[test]
    fn group_changes() {
        let group = |ops: &[(&str, i8, Option<&str>)]| code(&resource(32, "g", ops));
        assert_eq!(group(&[("consumer.session.timeout.ms", SET, Some("50000"))]), ErrorCode::None);
        assert_eq!(group(&[("consumer.session.timeout.ms", SET, Some("60001"))]), ErrorCode::InvalidConfig);
        assert_eq!(group(&[("consumer.session.timeout.ms", SET, Some("1"))]), ErrorCode::InvalidConfig);
        assert_eq!(group(&[("nonsense", SET, Some("1"))]), ErrorCode::InvalidConfig);
        assert_eq!(group(&[("consumer.session.timeout.ms", APPEND, Some("1"))]), ErrorCode::InvalidConfig);
    }

    #[test]
    fn resource_types_and_duplicates() {
        assert_eq!(code(&resource(99, "x", &[])), ErrorCode::InvalidRequest);
        let logger = resource(8, "1", &[("root", SET, Some("INFO")), ("millrace_log", DELETE, None)]);
        assert!(matches!(plan(&logger, 1, &Image::default(), &live()), Ok(Plan::Loggers(list)) if list.len() == 2));
        assert_eq!(code(&ResourceRequest { replace: true, ..logger.clone() }), ErrorCode::InvalidRequest);
        let twice = [resource(2, "a", &[]), resource(2, "b", &[]), resource(2, "a", &[])];
        assert_eq!(duplicate_resources(&twice), BTreeSet::from([(2, "a".to_owned())]));
    }
}
