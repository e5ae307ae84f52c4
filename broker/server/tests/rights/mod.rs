//! Every API that is served, as four clients: one that has not said who it is, one without rights, one that has every
//! right but those that it needs, and one that has these alone. What is needed stands in the API table; an API that is
//! added there without a case for each of its rights in `cases.rs` fails the test.

mod cases;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use millrace_api::dispatch::dispatch;
use millrace_api::table::{Access, ROWS, Row, Rule, row};
use millrace_broker::run::node::{self, Node};
use millrace_config::Settings;
use millrace_core::Broker;
use millrace_core::logging::Loggers;
use millrace_metadata::acl::{Acl, CLUSTER_NAME, Operation, Pattern, Permission, ResourceKind, WILDCARD};
use millrace_net::{Conn, Dispatched, Outcome};
use millrace_security::Principal;
use millrace_wire::kp::messages::{RequestHeader, ResponseHeader};
use millrace_wire::kp::protocol::{Decodable, Encodable, HeaderVersion, Request};

use cases::{Case, Right, Sign, cases, prepare};

/// Longest wait for the broker to coordinate groups.
const PATIENCE: Duration = Duration::from_secs(60);
/// Codes that tell a client that it lacks a right: for topics, groups, the cluster, transactional ids and tokens.
const DENIED: [i16; 5] = [29, 30, 31, 53, 65];

/// A client on a connection of its own.
struct Client {
    broker: Arc<Broker>,
    conn: Arc<Conn>,
}

impl Client {
    fn connect(broker: &Arc<Broker>, name: Option<&str>) -> Client {
        static NEXT: AtomicU64 = AtomicU64::new(1_000);
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let conn = Conn::unknown(NEXT.fetch_add(1, Ordering::Relaxed), "PLAINTEXT".into(), address, address);
        if let Some(name) = name {
            assert!(conn.authenticated(Principal::user(name)));
        }
        Client { broker: broker.clone(), conn: Arc::new(conn) }
    }

    async fn send(&self, frame: BytesMut) -> Outcome {
        match dispatch(&self.broker, &self.conn, frame) {
            Dispatched::Done(outcome) => outcome,
            Dispatched::Running(pending) => pending.await,
        }
    }

    /// The answer as `Debug` shows it: one way to look at all of them.
    async fn ask<R: Request<Response: Debug>>(&self, version: i16, request: &R) -> String {
        let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
        let mut frame = BytesMut::new();
        header.encode(&mut frame, R::header_version(version)).unwrap();
        request.encode(&mut frame, version).unwrap();
        let name = row(R::KEY).unwrap().name;
        let Outcome::Send(answer) = self.send(frame).await else { panic!("{name} v{version} has no answer") };
        let mut answer = Bytes::from(answer.to_vec()).slice(4..);
        ResponseHeader::decode(&mut answer, <R::Response as HeaderVersion>::header_version(version)).unwrap();
        format!("{:?}", R::Response::decode(&mut answer, version).unwrap())
    }
}

/// Numbers of all errors in an answer.
fn errors(answer: &str) -> BTreeSet<i16> {
    let codes = answer.split("error_code: ").skip(1);
    codes.filter_map(|rest| rest.split(|c: char| c != '-' && !c.is_ascii_digit()).next()?.parse().ok()).collect()
}

/// Whether the client learned that it lacks a right, or does not see what it asked for.
fn is_refused(answer: &str, sign: Sign) -> bool {
    match sign {
        Sign::Code(code) => errors(answer).contains(&code.code()),
        Sign::Unseen(name) => !answer.contains(name),
    }
}

fn rule(principal: &str, Right(operation, kind, name): Right) -> Arc<Acl> {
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

/// Whether a client with the right `has` also has `needs` (`AclEntry`).
fn implies((has, needs): (Operation, Operation)) -> bool {
    use Operation::*;
    match needs {
        Describe => matches!(has, Describe | Read | Write | Delete | Alter),
        DescribeConfigs => matches!(has, DescribeConfigs | AlterConfigs),
        _ => has == needs,
    }
}

/// Every right to everything, without those that are or bring one of `but`.
fn all_but(principal: &str, but: &[Right]) -> Vec<Arc<Acl>> {
    use ResourceKind::*;
    let all = [Topic, Group, Cluster, TransactionalId, DelegationToken, User];
    let all = all.into_iter().flat_map(|kind| kind.operations().iter().map(move |operation| (*operation, kind)));
    let left = all.filter(|(has, kind)| !but.iter().any(|Right(needs, of, _)| kind == of && implies((*has, *needs))));
    let name = |kind| if kind == Cluster { CLUSTER_NAME } else { WILDCARD };
    left.map(|(operation, kind)| rule(principal, Right(operation, kind, name(kind)))).collect()
}

/// What is wrong with the answers to one case.
async fn try_case(broker: &Arc<Broker>, case: &Case) -> Vec<String> {
    let what = format!("{}, which needs {:?}", row(case.key).unwrap().name, case.needs);
    let mut wrong = Vec::new();
    if let Some(sign) = case.sign {
        broker.authorizer.follow(&[]);
        let answer = (case.ask)(Client::connect(broker, Some("stranger"))).await;
        if !is_refused(&answer, sign) {
            wrong.push(format!("{what}, is open to everybody: {answer}"));
        }
        for need in &case.needs {
            let but = [&[*need], &case.instead[..]].concat();
            broker.authorizer.follow(&all_but("almost", &but));
            let answer = (case.ask)(Client::connect(broker, Some("almost"))).await;
            if !is_refused(&answer, sign) && errors(&answer).is_disjoint(&DENIED.into()) {
                wrong.push(format!("{what}, does without {need:?}: {answer}"));
            }
        }
    }
    let rights: Vec<_> = case.needs.iter().map(|need| rule("exactly", *need)).collect();
    broker.authorizer.follow(&rights);
    let answer = (case.ask)(Client::connect(broker, Some("exactly"))).await;
    let unseen = matches!(case.sign, Some(sign @ Sign::Unseen(_)) if is_refused(&answer, sign));
    if unseen || !errors(&answer).is_disjoint(&DENIED.into()) {
        wrong.push(format!("{what}, wants more than that: {answer}"));
    }
    wrong
}

/// What the API table says of an API and the cases do not try, or the other way round.
fn untold(row: &Row, cases: &[Case]) -> BTreeSet<String> {
    let name = |operation: Operation, kind: ResourceKind| format!("{}: {operation:?} {kind:?}", row.name);
    let told: BTreeSet<_> = match row.rule {
        Rule::Anyone => BTreeSet::new(),
        Rule::Each(rights) => rights.iter().map(|(operation, kind)| name(*operation, *kind)).collect(),
        Rule::Cluster(operation) => [name(operation, ResourceKind::Cluster)].into(),
    };
    let tried = cases.iter().filter(|case| case.key == row.key).flat_map(|case| case.needs.iter().chain(&case.instead));
    told.symmetric_difference(&tried.map(|Right(operation, kind, _)| name(*operation, *kind)).collect())
        .cloned()
        .collect()
}

/// Only what is meant for it is open to a client that has not said who it is.
async fn before_authentication(broker: &Arc<Broker>) {
    for row in ROWS {
        let mut frame = BytesMut::new();
        frame.put_i16(row.key);
        frame.put_i16(row.min);
        // Correlation id and no client id; no body, which is looked at later.
        frame.put_slice(&[0, 0, 0, 7, 0xff, 0xff, 0]);
        let outcome = Client::connect(broker, None).send(frame).await;
        let refused = matches!(&outcome, Outcome::Close(why) if why.contains("before authentication"));
        assert_eq!(refused, row.access == Access::Authenticated, "{}: {outcome:?}", row.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_api_asks_for_the_rights_that_it_needs_and_for_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
        format!("log.dirs={}", dir.path().display()),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "super.users=User:root".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        "delegation.token.secret.key=secret".to_owned(),
    ];
    let settings = Settings::gather(None, std::iter::empty(), &overrides).unwrap();
    let node = node::start(settings, None, Arc::new(Loggers::default())).await.unwrap();
    let Node::Broker(running) = &node else { panic!("it is a broker") };
    let broker = running.broker().clone();
    let begun = Instant::now();
    while !prepare(&Client::connect(&broker, Some("root"))).await {
        assert!(begun.elapsed() < PATIENCE, "no group can be had");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let cases = cases();
    let (served, tried): (BTreeSet<i16>, BTreeSet<i16>) =
        (ROWS.iter().map(|row| row.key).collect(), cases.iter().map(|case| case.key).collect());
    let missing: Vec<_> = served.difference(&tried).filter_map(|key| row(*key)).map(|row| row.name).collect();
    assert!(missing.is_empty(), "say in tests/rights/cases.rs what these need: {missing:?}");

    let untold: Vec<_> = ROWS.iter().flat_map(|row| untold(row, &cases)).collect();
    assert!(untold.is_empty(), "api/table.rs and tests/rights/cases.rs differ: {untold:?}");

    before_authentication(&broker).await;
    let mut wrong = Vec::new();
    for case in &cases {
        wrong.extend(try_case(&broker, case).await);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    drop(broker);
    node.stop().await.unwrap();
}
