//! `millrace acl remove`.

use clap::Args;
use millrace_metadata::acl::{Acl, Pattern, PatternFilter};

use super::binding::{Changed, Rule, pattern};
use super::list::AclFilterOptions;
use super::lockout;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{listed, warn};
use crate::terminal::Destructive;

/// Remove ACLs.
///
/// A resource name selects only the ACLs with exactly that name, not wildcard or prefixed ACLs that also match it.
#[derive(Debug, Args)]
pub struct Remove {
    #[command(flatten)]
    which: AclFilterOptions,
    /// Filter by pattern type
    #[arg(long, value_parser = pattern)]
    pattern: Option<Pattern>,
    #[command(flatten)]
    guard: Destructive,
}

impl Subcommand for Remove {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace acl remove topic orders --principal alice --yes")
            .given(&["millrace acl add alice read topic orders"]),
        example("millrace acl remove --principal alice --dry-run"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        if self.which.is_all() {
            return Err(Error::usage(
                "no ACL filter given",
                "Name a resource, or filter with --principal, --operation, --host or --permission.",
            ));
        }

        let client = cx.cluster().await?;
        let pattern = self.pattern.map_or(PatternFilter::Any, PatternFilter::Only);
        let mut to_delete = client.describe_acls(&self.which.filter(pattern)).await?;
        if let Some(warning) = lockout::warning(client, &[], &to_delete).await? {
            warn(&warning);
        }

        if !self.guard.dry_run() && !to_delete.is_empty() {
            self.guard.confirm(&format!("These ACLs will be removed:{}", listed(to_delete.iter().map(sentence))))?;
            to_delete = client.delete_acls(&to_delete).await?;
        }

        let rules = to_delete.iter().map(Rule::from).collect();
        Ok(Changed { dry_run: self.guard.dry_run(), rules, done: "removed" })
    }
}

/// Formats an ACL as one line.
pub fn sentence(acl: &Acl) -> String {
    let rule = Rule::from(acl);
    let all = if rule.pattern == "prefixed" { "…" } else { "" };
    let Rule { principal, permission, operation, kind, name, host, .. } = rule;
    let from = if host == "*" { String::new() } else { format!(" from {host}") };
    format!("{permission} {principal} to {operation} {kind} {name}{all}{from}")
}
