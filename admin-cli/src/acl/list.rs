//! `millrace acl list`.

use clap::Args;
use millrace_metadata::acl::{AclFilter, CLUSTER_NAME, Operation, PatternFilter, Permission, ResourceKind};

use super::binding::{Rule, kind, operation, permission, principal};
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;

/// List all ACLs, or those that match a resource.
#[derive(Debug, Args)]
pub struct List {
    #[command(flatten)]
    which: AclFilterOptions,
}

/// ACL filter options.
#[derive(Debug, Args)]
pub struct AclFilterOptions {
    /// Filter by resource type: topic, group, cluster, transactional_id, delegation_token or user
    #[arg(value_parser = kind)]
    kind: Option<ResourceKind>,
    /// Filter by resource name
    name: Option<String>,
    /// Filter by principal; a bare name means User:NAME
    #[arg(long, value_parser = principal)]
    principal: Option<String>,
    /// Filter by operation
    #[arg(long, value_parser = operation)]
    operation: Option<Operation>,
    /// Filter by host (exact match)
    #[arg(long)]
    host: Option<String>,
    /// Filter by permission type
    #[arg(long, value_parser = permission)]
    permission: Option<Permission>,
}

impl AclFilterOptions {
    /// Whether no filter is set.
    pub fn is_all(&self) -> bool {
        self.kind.is_none()
            && self.principal.is_none()
            && self.operation.is_none()
            && self.host.is_none()
            && self.permission.is_none()
    }

    /// Builds the filter; `pattern` selects how the name is matched.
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

impl Subcommand for List {
    type Output = Vec<Rule>;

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
