//! Calls every served API as four clients: unauthenticated, without ACLs, with all but a required permission, and with
//! exactly the required ones. The test fails if the API table lists a permission that has no case in `cases.rs`.
//! `unauthorized.rs` adds the callers that must be denied under both ACL defaults.

mod aws_cases;
mod cases;
mod link_cases;
mod share_cases;
mod tiering_cases;
mod unauthorized;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use millrace_api::dispatch::dispatch;
use millrace_api::table::{Access, ROWS, Row, Rule, row};
use millrace_broker::run::node::{self, Node};
use millrace_config::Settings;
use millrace_core::Broker;
use millrace_logging::Loggers;
use millrace_metadata::AclSet;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use millrace_net::{Conn, Dispatched, Outcome};
use millrace_security::Principal;
use millrace_wire::kp::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use millrace_wire::messages::{RequestHeader, ResponseHeader};

use cases::{Case, Denial, Grant, cases, prepare};

/// How long to wait for the group coordinator.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The authorization error codes for topics, groups, the cluster, transactional ids and tokens.
const DENIED: [i16; 5] = [29, 30, 31, 53, 65];
const CLIENT_LISTENER: &str = "PLAINTEXT";
const INTER_BROKER_LISTENER: &str = "INTERNAL";

/// `allow.everyone.if.no.acl.found`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AclDefault {
    Closed,
    Open,
}

/// A client with its own connection.
struct Client {
    broker: Arc<Broker>,
    conn: Arc<Conn>,
    client_id: &'static str,
}

impl Client {
    fn connect(broker: &Arc<Broker>, name: Option<&str>) -> Client {
        Client::connect_to(broker, CLIENT_LISTENER, name.map(Principal::user))
    }

    fn connect_to(broker: &Arc<Broker>, listener: &str, principal: Option<Principal>) -> Client {
        static NEXT: AtomicU64 = AtomicU64::new(1_000);
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let conn = Conn::unauthenticated(NEXT.fetch_add(1, Ordering::Relaxed), listener.into(), address, address);
        if let Some(principal) = principal {
            assert!(conn.set_principal(principal));
        }
        Client { broker: broker.clone(), conn: Arc::new(conn), client_id: "" }
    }

    async fn send(&self, frame: BytesMut) -> Outcome {
        match dispatch(&self.broker, &self.conn, frame) {
            Dispatched::Done(outcome) => outcome,
            Dispatched::Running(pending) => pending.await,
        }
    }

    /// Returns the response's `Debug` text, so that all response types can be inspected alike.
    async fn call<R: Request<Response: Debug>>(&self, version: i16, request: &R) -> String {
        let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
        let header = header.with_client_id(Some(StrBytes::from_static_str(self.client_id)));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, R::header_version(version)).unwrap();
        request.encode(&mut frame, version).unwrap();
        let name = row(R::KEY).unwrap().name;
        let Outcome::Send(response) = self.send(frame).await else { panic!("{name} v{version} got no response") };
        let mut response = Bytes::from(response.to_vec()).slice(4..);
        ResponseHeader::decode(&mut response, <R::Response as HeaderVersion>::header_version(version)).unwrap();
        format!("{:?}", R::Response::decode(&mut response, version).unwrap())
    }
}

/// All error codes in a response.
fn errors(response: &str) -> BTreeSet<i16> {
    let codes = response.split("error_code: ").skip(1);
    codes.filter_map(|rest| rest.split(|c: char| c != '-' && !c.is_ascii_digit()).next()?.parse().ok()).collect()
}

/// Whether the response has the authorization error, or omits the resource.
fn is_denied(response: &str, denial: Denial) -> bool {
    match denial {
        Denial::Code(code) => errors(response).contains(&code.code()),
        Denial::Omitted(name) => !response.contains(name),
    }
}

fn acl(principal: &str, Grant(operation, kind, name): Grant) -> Arc<Acl> {
    Arc::new(Acl {
        kind,
        pattern: Pattern::Literal,
        name: name.to_owned(),
        principal: format!("User:{principal}"),
        host: WILDCARD.to_owned(),
        operation,
        permission: Permission::Allow,
    })
}

/// Whether permission for `has` implies `needs` (Kafka's `AclEntry`).
fn implies((has, needs): (Operation, Operation)) -> bool {
    use Operation::*;
    match needs {
        Describe => matches!(has, Describe | Read | Write | Delete | Alter),
        DescribeConfigs => matches!(has, DescribeConfigs | AlterConfigs),
        _ => has == needs,
    }
}

/// ACLs for every operation on every resource, except those that grant or imply one of `but`.
fn all_but(principal: &str, but: &[Grant]) -> Vec<Arc<Acl>> {
    use ResourceKind::*;
    let all = [Topic, Group, Cluster, TransactionalId, DelegationToken, User];
    let all = all.into_iter().flat_map(|kind| kind.operations().iter().map(move |operation| (*operation, kind)));
    let left = all.filter(|(has, kind)| !but.iter().any(|Grant(needs, of, _)| kind == of && implies((*has, *needs))));
    let name = |kind| if kind == Cluster { CLUSTER_NAME } else { WILDCARD };
    left.map(|(operation, kind)| acl(principal, Grant(operation, kind, name(kind)))).collect()
}

/// Runs one case and returns its failures.
async fn try_case(broker: &Arc<Broker>, case: &Case, default: AclDefault) -> Vec<String> {
    let what = format!("{}, which needs {:?}", row(case.key).unwrap().name, case.needs);
    let mut failures = unauthorized::try_case(broker, case, default).await;
    if let (Some(denial), AclDefault::Closed) = (case.denial, default) {
        broker.security.authorizer.follow(&AclSet::default());
        let response = (case.call)(Client::connect(broker, Some("no-acls"))).await;
        if !is_denied(&response, denial) {
            failures.push(format!("{what}, is allowed without ACLs: {response}"));
        }
        for need in &case.needs {
            let but = [&[*need], &case.alternatives[..]].concat();
            broker.security.authorizer.follow(&AclSet::from_iter(all_but("almost", &but)));
            let response = (case.call)(Client::connect(broker, Some("almost"))).await;
            if !is_denied(&response, denial) && errors(&response).is_disjoint(&DENIED.into()) {
                failures.push(format!("{what}, is allowed without {need:?}: {response}"));
            }
        }
    }
    let grants: AclSet = case.needs.iter().map(|need| acl("exactly", *need)).collect();
    broker.security.authorizer.follow(&grants);
    let response = (case.call)(Client::connect(broker, Some("exactly"))).await;
    let omitted = matches!(case.denial, Some(denial @ Denial::Omitted(_)) if is_denied(&response, denial));
    if omitted || !errors(&response).is_disjoint(&DENIED.into()) {
        failures.push(format!("{what}, is denied with exactly those permissions: {response}"));
    }
    failures
}

/// The permissions that appear in only one of the API table and the cases.
fn mismatches(row: &Row, cases: &[Case]) -> BTreeSet<String> {
    let name = |operation: Operation, kind: ResourceKind| format!("{}: {operation:?} {kind:?}", row.name);
    let declared: BTreeSet<_> = match row.acls {
        Rule::Anyone => BTreeSet::new(),
        Rule::Each(grants) => grants.iter().map(|(operation, kind)| name(*operation, *kind)).collect(),
        Rule::Cluster(operation) => [name(operation, ResourceKind::Cluster)].into(),
    };
    let tested =
        cases.iter().filter(|case| case.key == row.key).flat_map(|case| case.needs.iter().chain(&case.alternatives));
    declared
        .symmetric_difference(&tested.map(|Grant(operation, kind, _)| name(*operation, *kind)).collect())
        .cloned()
        .collect()
}

/// An unauthenticated client can call only the APIs marked for it.
async fn before_authentication(broker: &Arc<Broker>) {
    for row in ROWS {
        let mut frame = BytesMut::new();
        frame.put_i16(row.key);
        frame.put_i16(row.min);
        // A correlation id and a null client id. No body: it is decoded after this check.
        frame.put_slice(&[0, 0, 0, 7, 0xff, 0xff, 0]);
        let outcome = Client::connect(broker, None).send(frame).await;
        let rejected = matches!(&outcome, Outcome::Close(why) if why.contains("before authentication"));
        assert_eq!(rejected, row.access == Access::Authenticated, "{}: {outcome:?}", row.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_requires_exactly_its_permissions() {
    call_every_api(AclDefault::Closed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_denies_unauthorized_callers_under_the_open_default() {
    call_every_api(AclDefault::Open).await;
}

fn settings(dir: &Path, default: AclDefault) -> Settings {
    let overrides = [
        format!("listeners={CLIENT_LISTENER}://127.0.0.1:0,{INTER_BROKER_LISTENER}://127.0.0.1:0"),
        format!("listener.security.protocol.map={CLIENT_LISTENER}:PLAINTEXT,{INTER_BROKER_LISTENER}:PLAINTEXT"),
        format!("inter.broker.listener.name={INTER_BROKER_LISTENER}"),
        format!("log.dirs={}", dir.join("data").display()),
        "http.listeners=".to_owned(),
        // The broker reads the key file only if a listener needs it.
        "aws.listeners=127.0.0.1:0".to_owned(),
        format!("sasl.aws.msk.iam.keys.location={}", unauthorized::write_key_file(dir).display()),
        format!("allow.everyone.if.no.acl.found={}", default == AclDefault::Open),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "super.users=User:root".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "group.consumer.max.session.timeout.ms=3600000".to_owned(),
        "group.consumer.session.timeout.ms=3600000".to_owned(),
        "delegation.token.secret.key=secret".to_owned(),
        "remote.log.storage.system.enable=true".to_owned(),
        format!("rsm.config.url=file://{}", dir.join(tiering_cases::BUCKET).display()),
    ];
    Settings::load(None, std::iter::empty(), &overrides).unwrap()
}

async fn call_every_api(default: AclDefault) {
    let dir = tempfile::tempdir().unwrap();
    let node = node::start(settings(dir.path(), default), None, Arc::new(Loggers::default())).await.unwrap();
    let Node::Broker(running) = &node else { panic!("expected a broker") };
    let broker = running.broker().clone();
    let started = Instant::now();
    while !prepare(&Client::connect(&broker, Some("root"))).await {
        assert!(started.elapsed() < TIMEOUT, "the group coordinator did not become available");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    while !share_cases::prepare(&Client::connect(&broker, Some("root"))).await {
        assert!(started.elapsed() < TIMEOUT, "the share group got no assignment");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    aws_cases::prepare(&broker).await;
    tiering_cases::prepare(&Client::connect(&broker, Some("root"))).await;

    // Before the cases that delete groups and topics.
    let mut cases = share_cases::cases(broker.image().topic_id(cases::TOPIC).unwrap().0);
    cases.extend(aws_cases::cases());
    cases.extend(tiering_cases::cases());
    cases.extend(link_cases::cases());
    cases.extend(self::cases());
    let (served, tested): (BTreeSet<i16>, BTreeSet<i16>) =
        (ROWS.iter().map(|row| row.key).collect(), cases.iter().map(|case| case.key).collect());
    let missing: Vec<_> = served.difference(&tested).filter_map(|key| row(*key)).map(|row| row.name).collect();
    assert!(missing.is_empty(), "add cases to tests/rights/cases.rs for {missing:?}");

    let mismatches: Vec<_> = ROWS.iter().flat_map(|row| mismatches(row, &cases)).collect();
    assert!(mismatches.is_empty(), "the API table and tests/rights/cases.rs differ: {mismatches:?}");

    before_authentication(&broker).await;
    unauthorized::assert_policies_apply(&broker).await;
    let mut failures = Vec::new();
    for case in &cases {
        failures.extend(try_case(&broker, case, default).await);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    drop(broker);
    node.stop().await.unwrap();
}
