//! Parsing and display of ACL bindings.

use clap::Args;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use millrace_security::Principal;
use serde::Serialize;

use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};

/// An ACL in the output, using Kafka's terms in `snake_case`.
#[derive(Debug, Clone, Serialize)]
pub struct Rule {
    pub principal: String,
    /// `allow` or `deny`.
    pub permission: String,
    pub operation: String,
    /// The resource type and name; `*` matches all names.
    pub kind: String,
    pub name: String,
    /// `literal` or `prefixed`.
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

/// The ACLs that were added or removed.
#[derive(Debug, Serialize)]
pub struct Changed {
    pub dry_run: bool,
    pub rules: Vec<Rule>,
    #[serde(skip)]
    pub done: &'static str,
}

impl Render for Changed {
    fn page(&self, page: &mut Page) {
        let would = if self.dry_run { "would be " } else { "" };
        page.line(format_args!("{} ACL(s) {would}{}", self.rules.len(), self.done));
        page.rows(&self.rules);
    }

    fn names(&self) -> Vec<String> {
        self.rules.iter().map(Row::name).collect()
    }
}

/// The resource that an ACL applies to.
#[derive(Debug, Clone, Args)]
pub struct Resource {
    /// topic, group, cluster, transactional_id, delegation_token or user
    #[arg(value_parser = kind)]
    pub kind: ResourceKind,
    /// Resource name; omit it for the cluster
    name: Option<String>,
}

impl Resource {
    /// The resource name as sent in requests.
    ///
    /// # Errors
    /// If a required name is missing.
    pub fn name(&self) -> Result<String, Error> {
        match (&self.name, self.kind) {
            (Some(name), _) => Ok(name.clone()),
            (None, ResourceKind::Cluster) => Ok(CLUSTER_NAME.to_owned()),
            (None, kind) => {
                let kind = snake(kind.name());
                Err(Error::usage(
                    format!("which {kind}?"),
                    format!("Give the name after {kind}; '*' matches all names."),
                ))
            }
        }
    }
}

/// A comma-separated list of operations.
#[derive(Debug, Clone)]
pub struct Operations(pub Vec<Operation>);

impl Operations {
    pub fn read(text: &str) -> Result<Operations, String> {
        text.split(',').map(operation).collect::<Result<_, _>>().map(Operations)
    }
}

/// Converts `AlterConfigs` to `alter_configs`.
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

/// Parses a name in any of Kafka's spellings: `AlterConfigs`, `ALTER_CONFIGS`, `alter-configs`.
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

pub fn pattern(text: &str) -> Result<Pattern, String> {
    find(Pattern::ALL, Pattern::name, text)
}

pub fn permission(text: &str) -> Result<Permission, String> {
    find(Permission::ALL, Permission::name, text)
}

/// Parses a principal; a bare name means a user.
pub fn principal(text: &str) -> Result<String, String> {
    Ok(Principal::read(text).to_string())
}

/// Builds the ACLs that the arguments describe.
pub fn rules(
    principal: &str,
    operations: &Operations,
    resource: &Resource,
    options: &AclOptions,
) -> Result<Vec<Acl>, Error> {
    let name = resource.name()?;
    let one = |operation: &Operation| Acl {
        kind: resource.kind,
        pattern: if options.prefixed { Pattern::Prefixed } else { Pattern::Literal },
        name: name.clone(),
        principal: principal.to_owned(),
        host: options.host.clone().unwrap_or_else(|| WILDCARD.to_owned()),
        operation: *operation,
        permission: if options.deny { Permission::Deny } else { Permission::Allow },
    };
    Ok(operations.0.iter().map(one).collect())
}

/// Options that modify an ACL.
#[derive(Debug, Clone, Args)]
pub struct AclOptions {
    /// Deny instead of allow; a deny ACL overrides all allow ACLs
    #[arg(long)]
    deny: bool,
    /// Match all resource names with this prefix
    #[arg(long)]
    prefixed: bool,
    /// Client IP address, or a network such as 10.0.0.0/8 [default: all hosts]
    #[arg(long)]
    host: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_kafkas_spellings() {
        for text in ["alter_configs", "AlterConfigs", "ALTER_CONFIGS", "alter-configs"] {
            assert_eq!(operation(text), Ok(Operation::AlterConfigs));
        }
        assert!(operation("alterations").unwrap_err().contains("idempotent_write"));
        assert_eq!(kind("TransactionalId"), Ok(ResourceKind::TransactionalId));
        assert_eq!(Operations::read("read,write").unwrap().0, [Operation::Read, Operation::Write]);
        assert!(Operations::read("read,").is_err());
    }

    #[test]
    fn a_bare_name_is_a_user() {
        assert_eq!(principal("alice"), Ok("User:alice".to_owned()));
        assert_eq!(principal("User:CN=alice,O=x"), Ok("User:CN=alice,O=x".to_owned()));
    }
}
