//! Creating and deleting ACLs.

use millrace_metadata::acl::{Acl, AclFilter, Operation, Pattern, PatternFilter, Permission, ResourceKind};
use millrace_metadata::features::{ACL_SUPPORT, LEGACY_TABLE, MILLRACE_VERSION};
use millrace_metadata::limits::ACLS_PER_REQUEST_MAX;
use millrace_metadata::{ApiError, Command, ErrorCode, Reply};

use super::{Cluster, code};

pub(super) fn acl(name: &str) -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        pattern: Pattern::Literal,
        name: name.to_owned(),
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

pub(super) fn named(name: Option<&str>) -> AclFilter {
    let (pattern, name) = (PatternFilter::Any, name.map(str::to_owned));
    AclFilter { kind: None, pattern, name, principal: None, host: None, operation: None, permission: None }
}

fn create(cluster: &mut Cluster, acls: Vec<Acl>) -> Vec<Result<(), ApiError>> {
    let Reply::CreateAcls(results) = cluster.run(&Command::CreateAcls { acls }) else { panic!("wrong reply") };
    results
}

fn delete(cluster: &mut Cluster, filters: Vec<AclFilter>) -> Vec<Result<Vec<Acl>, ApiError>> {
    let Reply::DeleteAcls(results) = cluster.run(&Command::DeleteAcls { filters }) else { panic!("wrong reply") };
    results
}

#[test]
fn acls_are_added_once_and_deleted_by_filter() {
    let mut cluster = Cluster::empty();
    assert_eq!(create(&mut cluster, vec![acl("a"), acl("b"), acl("a")]), [Ok(()), Ok(()), Ok(())]);
    assert_eq!(cluster.log.len(), 2);
    // The second filter does not match what the first one deleted.
    let removed = delete(&mut cluster, vec![named(Some("a")), named(None), named(Some("a"))]);
    assert_eq!(removed, [Ok(vec![acl("a")]), Ok(vec![acl("b")]), Ok(vec![])]);
    assert!(cluster.image.acls().is_empty());
}

#[test]
fn invalid_acls_are_rejected_individually() {
    let mut cluster = Cluster::empty();
    let bad = [
        acl(""),
        Acl { principal: "alice".into(), ..acl("a") },
        Acl { kind: ResourceKind::Cluster, ..acl("a") },
        acl("good"),
    ];
    let results = create(&mut cluster, bad.to_vec()).into_iter().map(code).collect::<Vec<_>>();
    let invalid = Some(ErrorCode::InvalidRequest);
    assert_eq!(results, [invalid, invalid, invalid, None]);
    assert_eq!(cluster.image.acls().len(), 1);
}

#[test]
fn request_size_is_limited() {
    let mut cluster = Cluster::empty();
    let many = |n: usize| (0..n).map(|i| acl(&i.to_string())).collect::<Vec<_>>();
    let results = create(&mut cluster, many(ACLS_PER_REQUEST_MAX + 1));
    assert!(results.into_iter().all(|r| code(r) == Some(ErrorCode::PolicyViolation)));
    assert!(create(&mut cluster, many(ACLS_PER_REQUEST_MAX)).iter().all(Result::is_ok));
    create(&mut cluster, vec![acl("one more")]);
    assert_eq!(code(delete(&mut cluster, vec![named(None)]).remove(0)), Some(ErrorCode::PolicyViolation));
    assert_eq!(cluster.image.acls().len(), ACLS_PER_REQUEST_MAX + 1);
}

#[test]
fn acls_require_their_feature_level() {
    let mut cluster = Cluster::bootstrapped(LEGACY_TABLE);
    let refused = create(&mut cluster, vec![acl("a")]).remove(0).unwrap_err();
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains(&format!("{MILLRACE_VERSION} at level {ACL_SUPPORT}")), "{}", refused.message);
}
