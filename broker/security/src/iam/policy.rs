//! IAM policy documents: statements that allow or deny actions on resource ARNs.

use std::collections::BTreeMap;

use millrace_metadata::acl::{Operation, ResourceKind};
use serde_json::Value;

use super::actions::{self, CONNECT, Permit};
use super::aws_statement::AwsStatement;
use super::json::Object;
use super::wildcard::Pattern;

/// This cluster's ARN prefix for each resource type.
#[derive(Debug)]
pub struct ArnPrefixes(BTreeMap<ResourceKind, String>);

impl ArnPrefixes {
    /// Parses `arn:aws:kafka:<region>:<account>:cluster/<name>/<id>`. `None` if `cluster` has another form.
    pub fn of(cluster: &str) -> Option<Self> {
        let parts: Vec<&str> = cluster.splitn(6, ':').collect();
        let ["arn", _, "kafka", _, _, resource] = parts[..] else { return None };
        let path = resource.strip_prefix("cluster/")?;
        path.split_once('/').filter(|(name, id)| !name.is_empty() && !id.is_empty() && !id.contains('/'))?;

        let prefix = parts[..5].join(":");
        let named = |kind: &str| format!("{prefix}:{kind}/{path}/");
        Some(Self(BTreeMap::from([
            // The cluster is a single resource, so its prefix is the whole ARN.
            (ResourceKind::Cluster, cluster.to_owned()),
            (ResourceKind::Topic, named("topic")),
            (ResourceKind::Group, named("group")),
            (ResourceKind::TransactionalId, named("transactional-id")),
        ])))
    }
}

/// All statements of one user. A Deny overrides every Allow.
#[derive(Debug, Default)]
pub struct Policy {
    kafka: Vec<Statement>,
    aws: Vec<AwsStatement>,
}

#[derive(Debug)]
struct Statement {
    allows: bool,
    permits: Vec<Permit>,
    /// Resource name patterns, without the ARN prefix.
    names: Vec<(ResourceKind, Pattern)>,
}

impl Policy {
    /// Adds the statements of a policy document.
    ///
    /// # Errors
    /// The document is malformed, or a Deny for Kafka uses an unsupported feature.
    pub fn add(&mut self, document: &Value, at: String, resources: Option<&ArnPrefixes>) -> Result<(), String> {
        let document = Object::read(document, at, &["Version", "Id", "Statement"])?;
        let path = document.path("Statement");
        let statements = match document.get("Statement") {
            Some(Value::Array(all)) => all.iter().enumerate().map(|(i, one)| (format!("{path}[{i}]"), one)).collect(),
            Some(one) => vec![(path, one)],
            None => return Err(format!("{path} is missing")),
        };

        for (at, statement) in statements {
            self.aws.push(AwsStatement::read(statement));
            if is_for_other_services(statement) {
                continue;
            }

            let resources = resources.ok_or_else(|| {
                format!("{at} needs a top-level ClusterArn, which identifies this cluster in policies")
            })?;
            // Leaving out an Allow cannot widen access.
            match unsupported_feature(statement).filter(|_| statement["Effect"] == "Allow") {
                Some(feature) => tracing::warn!("{at}: {feature} is not supported, so the statement grants nothing"),
                None => self.kafka.push(Statement::read(statement, at, resources)?),
            }
        }

        Ok(())
    }

    /// Whether the policy allows `kafka-cluster:Connect`.
    pub fn allows_connect(&self) -> bool {
        self.allows(CONNECT, "")
    }

    /// Whether the policy allows the operation. The name of the cluster resource is ignored.
    pub fn decide(&self, operation: Operation, kind: ResourceKind, name: &str) -> bool {
        self.allows((kind, Some(operation)), if kind == ResourceKind::Cluster { "" } else { name })
    }

    /// Whether the policy allows an action of another AWS API, such as `kinesis:PutRecord`.
    pub fn allows_action(&self, action: &str, arn: &str) -> bool {
        let action = action.to_ascii_lowercase();
        let mut matching = self.aws.iter().filter(|statement| statement.matches(&action, arn)).peekable();
        matching.peek().is_some() && matching.all(|statement| statement.allows)
    }

    fn allows(&self, permit: Permit, name: &str) -> bool {
        let mut matching = self.kafka.iter().filter(|statement| statement.matches(permit, name)).peekable();
        matching.peek().is_some() && matching.all(|statement| statement.allows)
    }

    /// Whether the operation is allowed on at least one resource of this type. Tries one name per allowing pattern,
    /// with `placeholder` for each `*`.
    pub fn allows_any(&self, operation: Operation, kind: ResourceKind, placeholder: &str) -> bool {
        let permit = (kind, Some(operation));
        let allowing = self.kafka.iter().filter(|statement| statement.allows && statement.permits.contains(&permit));
        let names = allowing.flat_map(|statement| &statement.names).filter(|(of, _)| *of == kind);
        { names }.any(|(_, pattern)| self.decide(operation, kind, &pattern.example(placeholder)))
    }
}

impl Statement {
    fn read(value: &Value, at: String, resources: &ArnPrefixes) -> Result<Self, String> {
        let statement = Object::read(value, at, &["Sid", "Effect", "Action", "Resource"])?;
        let allows = match statement.text("Effect")? {
            "Allow" => true,
            "Deny" => false,
            _ => return Err(format!("{} is neither Allow nor Deny", statement.path("Effect"))),
        };
        let mut permits = Vec::new();

        for action in statement.strings("Action")? {
            if action != "*" && !action.split_once(':').is_some_and(|(service, name)| is_word(service) && is_word(name))
            {
                return Err(format!("{}: {action:?} is not of the form service:Action", statement.path("Action")));
            }
            let unknown = || format!("{}: unknown action {action}", statement.path("Action"));
            match actions::permits(action) {
                Some(known) => permits.extend(known),
                None if allows => tracing::warn!("{}; it grants nothing", unknown()),
                None => return Err(unknown()),
            }
        }

        let mut names = Vec::new();
        for resource in statement.strings("Resource")? {
            if resource.contains("${") {
                return Err(format!(
                    "{}: policy variables are not supported; use literal names",
                    statement.path("Resource")
                ));
            }

            if resource != "*" && !is_arn(resource) {
                return Err(format!("{}: {resource:?} is neither an ARN nor *", statement.path("Resource")));
            }

            let pattern = Pattern::new(resource);
            for (kind, prefix) in &resources.0 {
                names.extend(pattern.after_prefix(prefix).into_iter().map(|rest| (*kind, rest)));
            }
        }

        Ok(Self { allows, permits, names })
    }

    fn matches(&self, permit: Permit, name: &str) -> bool {
        self.permits.contains(&permit)
            && self.names.iter().any(|(kind, pattern)| *kind == permit.0 && pattern.matches(name))
    }
}

fn unsupported_feature(statement: &Value) -> Option<&'static str> {
    let element = ["Condition", "NotAction", "NotResource"].into_iter().find(|name| statement.get(name).is_some());
    element.or(statement["Resource"].to_string().contains("${").then_some("a policy variable"))
}

/// Whether the statement has actions, and all of them belong to AWS services other than Kafka.
fn is_for_other_services(statement: &Value) -> bool {
    let is_other = |action: &Value| {
        let has_service =
            |action: &&str| action.split_once(':').is_some_and(|(service, name)| is_word(service) && is_word(name));
        action.as_str().filter(has_service).and_then(actions::permits).is_some_and(|permits| permits.is_empty())
    };
    let actions = &statement["Action"];
    statement.get("NotAction").is_none()
        && actions.as_array().map_or(is_other(actions), |all| !all.is_empty() && all.iter().all(is_other))
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-*?".contains(c))
}

/// `arn:partition:service:region:account:resource`; a wildcard may stand for several of these fields.
fn is_arn(text: &str) -> bool {
    text.starts_with("arn:") && (text.contains('*') || text.split(':').count() >= 6)
}
