//! Measures the cost of one topic Write authorization: `decide ACLS CHECKS`. For a machine-independent instruction
//! count, subtract two runs under `valgrind --tool=callgrind` with different numbers of checks.

use std::hint::black_box;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use millrace_metadata::acl::{Acl, Pattern, Permission};
use millrace_security::{Authorizer, AuthorizerConfig, Operation, Principal, ResourceKind, Subject};

/// ACLs on the checked topic. The remaining ACLs name other topics, and every tenth is prefixed.
const SAME_TOPIC: usize = 20;
const TOPIC: &str = "orders";

fn acl(n: usize) -> Arc<Acl> {
    let (name, pattern) = match n {
        0..SAME_TOPIC => (TOPIC.to_owned(), Pattern::Literal),
        _ => {
            (format!("team-{}.events", n / 4), if n.is_multiple_of(10) { Pattern::Prefixed } else { Pattern::Literal })
        }
    };
    Arc::new(Acl {
        kind: ResourceKind::Topic,
        pattern,
        name,
        principal: format!("User:app-{n}"),
        host: "*".into(),
        operation: if n.is_multiple_of(2) { Operation::Write } else { Operation::Read },
        permission: Permission::Allow,
    })
}

fn main() -> Result<(), String> {
    let args: Result<Vec<usize>, _> = std::env::args().skip(1).map(|arg| arg.parse()).collect();
    let args = args.map_err(|error| error.to_string())?;
    let [acls, checks] = args[..] else {
        return Err("usage: decide ACLS CHECKS; with 0 ACLs there is no authorizer".to_owned());
    };
    let authorizer = if acls == 0 { Authorizer::allow_all() } else { Authorizer::acls(AuthorizerConfig::default()) };
    authorizer.follow(&(0..acls).map(acl).collect());
    let principal = Principal::user("app-0");
    let subject = Subject { principal: &principal, host: IpAddr::from([127, 0, 0, 1]), api: "Produce" };
    let begin = Instant::now();
    let allowed = (0..checks)
        .filter(|_| {
            authorizer.grant(black_box(subject), Operation::Write, ResourceKind::Topic, black_box(TOPIC)).is_ok()
        })
        .count();
    let ns_per_check = begin.elapsed().as_nanos() as f64 / checks as f64;
    println!("{acls} ACLs: {ns_per_check:.0} ns per check, {allowed} of {checks} allowed");
    Ok(())
}
