//! `millrace acl add`.

use std::net::IpAddr;

use clap::Args;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::acl::{Acl, Permission, WILDCARD};

use super::binding::{AclOptions, Changed, Operations, Resource, Rule, principal, rules};
use super::lockout;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::warn;
use crate::terminal::Destructive;

/// Add ACLs that allow or deny operations on a resource.
///
/// A consumer needs read on the topic and on its group. A producer needs write on the topic.
#[derive(Debug, Args)]
pub struct Add {
    /// Principal; a bare name means User:NAME, and '*' matches all users
    #[arg(value_parser = principal)]
    principal: String,
    /// Comma-separated operations: read, write, describe, create, delete, alter, all, …
    #[arg(value_parser = Operations::read)]
    operations: Operations,
    #[command(flatten)]
    resource: Resource,
    #[command(flatten)]
    options: AclOptions,
    #[command(flatten)]
    guard: Destructive,
}

impl Subcommand for Add {
    type Output = Changed;

    const EXAMPLES: &'static [Example] = &[
        example("millrace acl add alice read,write topic orders"),
        example("millrace acl add alice read group billing- --prefixed --host 10.0.0.7 --dry-run"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Changed, Error> {
        let wanted = rules(&self.principal, &self.operations, &self.resource, &self.options)?;
        let client = cx.cluster().await?;
        let there = client.describe_acls(&ALL_ACLS).await?;
        if let Some(rule) = wanted.iter().find(|rule| denies_nobody(rule)) {
            warn(&format!(
                "no client has the address {}, so this denies nobody; give an IP address or a network",
                rule.host
            ));
        }

        let mut missing = wanted;
        missing.retain(|rule| !there.contains(rule));

        if let Some(warning) = lockout::warning(client, &missing, &[]).await? {
            warn(&warning);
            self.guard.confirm_on_terminal("The ACLs will be added.")?;
        }

        let mut rules: Vec<Rule> = missing.iter().map(Rule::from).collect();
        if !self.guard.dry_run() && !missing.is_empty() {
            let mut outcomes = client.create_acls(&missing).await?.into_iter();
            rules.retain(|_| match outcomes.next() {
                Some(Err(error)) => {
                    cx.report_error(&error.into());
                    false
                }
                Some(Ok(())) | None => true,
            });
        }

        Ok(Changed { dry_run: self.guard.dry_run(), rules, done: "added" })
    }
}

/// As in Kafka, a host name is accepted and never matches. The broker validates networks.
fn denies_nobody(rule: &Acl) -> bool {
    let is_address = rule.host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical() == address);
    rule.permission == Permission::Deny && rule.host != WILDCARD && !rule.host.contains('/') && !is_address
}
