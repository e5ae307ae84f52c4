//! Access rules as they are typed and shown.

use clap::Args;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use millrace_security::Principal;
use serde::Serialize;

use crate::error::Error;
use crate::output::{Answer, Cell, Columns, Page, Row};

/// A rule in an answer. Its words are Kafka's, in `snake_case`.
#[derive(Debug, Clone, Serialize)]
pub struct Rule {
    pub principal: String,
    /// `allow` or `deny`.
    pub permission: String,
    pub operation: String,
    /// Kind and name of what the rule protects; `*` means all names.
    pub kind: String,
    pub name: String,
    /// `literal`, or `prefixed` if all names that begin so are meant.
    pub pattern: String,
    /// An address, a network, or `*`.
    pub host: String,
}

impl From<&Acl> for Rule {
    fn from(acl: &Acl) -> Rule {
        Rule {
            principal: acl.principal.clone(),
            permission: snake(acl.permission.name()),
            operation: snake(acl.operation.name()),
            kind: snake(acl.kind.name()),
            name: acl.name.clone(),
            pattern: snake(acl.pattern.name()),
            host: acl.host.clone(),
        }
    }
}

impl Row for Rule {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("PRINCIPAL", |rule| rule.principal.clone());
        columns.text("PERMISSION", |rule| match rule.permission.as_str() {
            "deny" => Cell::warning("deny"),
            other => other.into(),
        });
        columns.text("OPERATION", |rule| rule.operation.clone());
        columns.text("KIND", |rule| rule.kind.clone());
        columns.text("NAME", |rule| match rule.pattern.as_str() {
            "prefixed" => format!("{}…", rule.name),
            _ => rule.name.clone(),
        });
        columns.text("HOST", |rule| rule.host.clone());
    }

    fn name(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }
}

/// Rules that came or went.
#[derive(Debug, Serialize)]
pub struct Changed {
    pub dry_run: bool,
    pub rules: Vec<Rule>,
    #[serde(skip)]
    pub done: &'static str,
}

impl Answer for Changed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be " } else { "" };
        page.say(format_args!("{} access rule(s) {would}{}", self.rules.len(), self.done));
        if !self.rules.is_empty() {
            page.table(&self.rules);
        }
    }

    fn names(&self) -> Vec<String> {
        self.rules.iter().map(Row::name).collect()
    }
}

/// What an operation is done to.
#[derive(Debug, Clone, Args)]
pub struct Resource {
    /// topic, group, cluster, transactional_id, delegation_token or user
    #[arg(value_parser = kind)]
    pub kind: ResourceKind,
    /// Its name; the cluster needs none
    name: Option<String>,
}

impl Resource {
    /// The name that the protocol knows.
    ///
    /// # Errors
    /// If there is none.
    pub fn name(&self) -> Result<String, Error> {
        match (&self.name, self.kind) {
            (Some(name), _) => Ok(name.clone()),
            (None, ResourceKind::Cluster) => Ok(CLUSTER_NAME.to_owned()),
            (None, kind) => {
                let kind = snake(kind.name());
                Err(Error::usage(
                    format!("which {kind}?"),
                    format!("Name it after the word {kind}; '*' means all names."),
                ))
            }
        }
    }
}

/// Operations separated by commas.
#[derive(Debug, Clone)]
pub struct Operations(pub Vec<Operation>);

impl Operations {
    pub fn read(text: &str) -> Result<Operations, String> {
        text.split(',').map(operation).collect::<Result<_, _>>().map(Operations)
    }
}

/// `AlterConfigs` as `alter_configs`.
pub fn snake(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 2);
    for (at, letter) in name.char_indices() {
        if letter.is_ascii_uppercase() && at > 0 {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}

/// Finds a word as Kafka's tools and documentation write it: `AlterConfigs`, `ALTER_CONFIGS`, `alter-configs`.
fn find<T: Copy>(all: &[T], name: fn(T) -> &'static str, text: &str) -> Result<T, String> {
    let plain = |text: &str| text.replace(['_', '-'], "").to_ascii_lowercase();
    let found = all.iter().find(|one| plain(name(**one)) == plain(text));
    found.copied().ok_or_else(|| {
        let names: Vec<String> = all.iter().map(|one| snake(name(*one))).collect();
        format!("expected one of {}", names.join(", "))
    })
}

pub fn kind(text: &str) -> Result<ResourceKind, String> {
    find(ResourceKind::ALL, ResourceKind::name, text)
}

pub fn operation(text: &str) -> Result<Operation, String> {
    find(Operation::ALL, Operation::name, text)
}

/// `literal` or `prefixed`.
pub fn pattern(text: &str) -> Result<Pattern, String> {
    find(Pattern::ALL, Pattern::name, text)
}

/// `allow` or `deny`.
pub fn permission(text: &str) -> Result<Permission, String> {
    find(Permission::ALL, Permission::name, text)
}

/// A principal; a name alone is that of a user.
pub fn principal(text: &str) -> Result<String, String> {
    Ok(Principal::read(text).to_string())
}

/// The rules that a command line means.
pub fn rules(principal: &str, operations: &Operations, resource: &Resource, how: &How) -> Result<Vec<Acl>, Error> {
    let name = resource.name()?;
    let one = |operation: &Operation| Acl {
        kind: resource.kind,
        pattern: if how.prefixed { Pattern::Prefixed } else { Pattern::Literal },
        name: name.clone(),
        principal: principal.to_owned(),
        host: how.host.clone().unwrap_or_else(|| WILDCARD.to_owned()),
        operation: *operation,
        permission: if how.deny { Permission::Deny } else { Permission::Allow },
    };
    Ok(operations.0.iter().map(one).collect())
}

/// What is special about a rule.
#[derive(Debug, Clone, Args)]
pub struct How {
    /// Deny it, whatever other rules allow
    #[arg(long)]
    deny: bool,
    /// For all names that begin so
    #[arg(long)]
    prefixed: bool,
    /// Only from this address, or from this network as 10.0.0.0/8 [default: from everywhere]
    #[arg(long)]
    host: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_may_be_written_as_in_kafkas_documentation() {
        for text in ["alter_configs", "AlterConfigs", "ALTER_CONFIGS", "alter-configs"] {
            assert_eq!(operation(text), Ok(Operation::AlterConfigs));
        }
        assert!(operation("alterations").unwrap_err().contains("idempotent_write"));
        assert_eq!(kind("TransactionalId"), Ok(ResourceKind::TransactionalId));
        assert_eq!(Operations::read("read,write").unwrap().0, [Operation::Read, Operation::Write]);
        assert!(Operations::read("read,").is_err());
    }

    #[test]
    fn a_name_alone_is_a_user() {
        assert_eq!(principal("alice"), Ok("User:alice".to_owned()));
        assert_eq!(principal("User:CN=alice,O=x"), Ok("User:CN=alice,O=x".to_owned()));
    }
}
