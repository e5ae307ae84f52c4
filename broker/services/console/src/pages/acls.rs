//! ACLs.

use millrace_admin::error::Error;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use serde::Serialize;

use crate::context::Cx;
use crate::lockout;
use crate::params::{Params, invalid};
use crate::reply::Reply;
use crate::table::Table;

#[derive(Default, Serialize)]
struct AclsPage<'a> {
    /// `None` without an authorizer.
    table: Option<Table<AclRow<'a>>>,
    kinds: Vec<&'static str>,
    operations: Vec<&'static str>,
}

/// Its fields are also those of the form that deletes the ACL.
#[derive(Serialize)]
struct AclRow<'a> {
    principal: &'a str,
    permission: &'static str,
    operation: &'static str,
    kind: &'static str,
    pattern: &'static str,
    name: &'a str,
    host: &'a str,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let acls = match cx.client.describe_acls(&ALL_ACLS).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => {
            return Reply::page("acls.html", AclsPage::default());
        }
        acls => acls?,
    };
    let rows = acls.iter().map(|acl| AclRow {
        principal: &acl.principal,
        permission: acl.permission.name(),
        operation: acl.operation.name(),
        kind: acl.kind.name(),
        pattern: acl.pattern.name(),
        name: &acl.name,
        host: &acl.host,
    });

    let page = AclsPage {
        table: Some(Table::new(rows.collect(), cx.params, "principal")?),
        kinds: ResourceKind::ALL.iter().map(|kind| kind.name()).collect(),
        operations: Operation::ALL.iter().map(|operation| operation.name()).collect(),
    };
    Reply::page("acls.html", page)
}

fn choice<T: Copy>(form: &Params, field: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, Error> {
    let wanted = form.required(field)?;
    all.iter().copied().find(|one| name(*one) == wanted).ok_or_else(|| invalid(field, "is not one of the choices"))
}

fn acl(form: &Params) -> Result<Acl, Error> {
    let kind = choice(form, "kind", ResourceKind::ALL, ResourceKind::name)?;
    let name = match form.get("name") {
        None if kind == ResourceKind::Cluster => CLUSTER_NAME,
        _ => form.required("name")?,
    };

    Ok(Acl {
        kind,
        pattern: choice(form, "pattern", Pattern::ALL, Pattern::name)?,
        name: name.to_owned(),
        principal: form.required("principal")?.to_owned(),
        host: form.get("host").unwrap_or(WILDCARD).to_owned(),
        operation: choice(form, "operation", Operation::ALL, Operation::name)?,
        permission: choice(form, "permission", Permission::ALL, Permission::name)?,
    })
}

pub async fn create(cx: &Cx<'_>) -> Result<Reply, Error> {
    let acl = acl(&cx.params.trimmed())?;
    if acl.operation != Operation::All && !acl.kind.operations().contains(&acl.operation) {
        let valid = acl.kind.operations().iter().map(|operation| operation.name()).collect::<Vec<_>>().join(", ");
        return Err(invalid("operation", format!("must be All or one of {valid} for this resource type")));
    }
    if acl.permission == Permission::Deny
        && let Some(warning) = lockout::before_restricting(cx, &acl).await
    {
        return Ok(warning);
    }

    cx.client.create_acls(&[acl]).await?.into_iter().collect::<Result<(), _>>()?;
    Reply::done("acls", &[], "created")
}

pub async fn delete(cx: &Cx<'_>) -> Result<Reply, Error> {
    let acl = acl(cx.params)?;
    if acl.permission == Permission::Allow
        && let Some(warning) = lockout::before_restricting(cx, &acl).await
    {
        return Ok(warning);
    }

    cx.client.delete_acls(&[acl]).await?;
    Reply::done("acls", &[], "deleted")
}
