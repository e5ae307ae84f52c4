//! `millrace acl list`.

use clap::Args;
use millrace_metadata::acl::{AclFilter, CLUSTER_NAME, Operation, PatternFilter, Permission, ResourceKind};

use super::binding::{Rule, kind, operation, permission, principal};
use crate::command::{Cx, Example, Verb, example};
use crate::error::Error;

/// List access rules: all of them, or those that cover a resource.
#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    which: Which,
}

/// Chooses rules.
#[derive(Debug, Args)]
pub struct Which {
    /// Only for topic, group, cluster, transactional_id, delegation_token or user
    #[arg(value_parser = kind)]
    kind: Option<ResourceKind>,
    /// Only for the one of this name
    name: Option<String>,
    /// Only for this principal; a name alone is that of a user
    #[arg(long, value_parser = principal)]
    principal: Option<String>,
    /// Only for this operation
    #[arg(long, value_parser = operation)]
    operation: Option<Operation>,
    /// Only with exactly this host
    #[arg(long)]
    host: Option<String>,
    /// Only those that allow, or only those that deny
    #[arg(long, value_parser = permission)]
    permission: Option<Permission>,
}

impl Which {
    /// Whether nothing is chosen.
    pub fn is_all(&self) -> bool {
        self.kind.is_none()
            && self.principal.is_none()
            && self.operation.is_none()
            && self.host.is_none()
            && self.permission.is_none()
    }

    /// The filter, where `pattern` says how the name is meant.
    pub fn filter(self, pattern: PatternFilter) -> AclFilter {
        let cluster = (self.kind == Some(ResourceKind::Cluster)).then(|| CLUSTER_NAME.to_owned());
        AclFilter {
            kind: self.kind,
            pattern,
            name: self.name.or(cluster),
            principal: self.principal,
            host: self.host,
            operation: self.operation,
            permission: self.permission,
        }
    }
}

impl Verb for List {
    type Answer = Vec<Rule>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace acl list"),
        example("millrace acl list topic orders --principal alice")
            .given(&["millrace acl add alice read topic ord --prefixed"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Vec<Rule>, Error> {
        let rules = cx.cluster().await?.describe_acls(&self.which.filter(PatternFilter::Match)).await?;
        Ok(rules.iter().map(Rule::from).collect())
    }
}
