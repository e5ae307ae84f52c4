//! CreateAcls and DeleteAcls (`AclControlManager`).

use std::sync::Arc;

use millrace_metadata::acl::{Acl, AclFilter, CLUSTER_NAME, ResourceKind};
use millrace_metadata::features::{ACL_SUPPORT, require};
use millrace_metadata::limits::{ACLS_MAX, ACLS_PER_REQUEST_MAX};
use millrace_metadata::{ApiError, Record};

use crate::Draft;
use crate::validation::{invalid_request, limit_reached};

/// Adds each valid ACL. Adding an existing ACL is a no-op.
pub(crate) fn create(draft: &mut Draft, acls: &[Acl]) -> Vec<Result<(), ApiError>> {
    if acls.len() > ACLS_PER_REQUEST_MAX {
        return vec![Err(too_many_acls()); acls.len()];
    }
    acls.iter().map(|acl| add(draft, acl)).collect()
}

fn too_many_acls() -> ApiError {
    limit_reached(format!("One request can create or delete at most {ACLS_PER_REQUEST_MAX} ACLs; split it."))
}

fn add(draft: &mut Draft, acl: &Acl) -> Result<(), ApiError> {
    if acl.name.is_empty() {
        return Err(invalid_request("The ACL has no resource name."));
    }
    if acl.kind == ResourceKind::Cluster && acl.name != CLUSTER_NAME {
        return Err(invalid_request(format!("The only name of a CLUSTER resource is {CLUSTER_NAME}.")));
    }
    if !acl.principal.contains(':') {
        return Err(invalid_request(format!("{} is not a principal; write it as User:name.", acl.principal)));
    }
    if draft.image().acls().contains(acl) {
        return Ok(());
    }

    require(draft.image(), ACL_SUPPORT, "ACLs")?;
    if draft.image().acls().len() >= ACLS_MAX {
        let why = format!("The cluster has reached the limit of {ACLS_MAX} ACLs; use prefixed patterns to need fewer.");
        return Err(limit_reached(why));
    }

    draft.push(Record::Acl(Box::new(acl.clone())));
    Ok(())
}

/// Deletes and returns the ACLs that each filter matches. An ACL that two filters match is reported once.
pub(crate) fn delete(draft: &mut Draft, filters: &[AclFilter]) -> Vec<Result<Vec<Acl>, ApiError>> {
    let mut removed = 0;
    let mut results = Vec::with_capacity(filters.len());
    for filter in filters {
        let matching: Vec<Arc<Acl>> = draft.image().acls().matching(filter).into_iter().cloned().collect();
        removed += matching.len();
        if removed > ACLS_PER_REQUEST_MAX {
            results.push(Err(too_many_acls()));
            continue;
        }
        for acl in matching.iter() {
            draft.push(Record::RemoveAcl(Box::new((**acl).clone())));
        }
        results.push(Ok(matching.into_iter().map(Arc::unwrap_or_clone).collect()));
    }

    results
}
