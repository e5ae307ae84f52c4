//! `millrace acl test`.

use std::net::IpAddr;
use std::sync::Arc;

use clap::Args;
use millrace_client::Client;
use millrace_client::admin::acls::ALL_ACLS;
use millrace_metadata::ErrorCode;
use millrace_metadata::acl::{self, AclFilter, Operation, PatternFilter};
use millrace_security::{Authorizer, BackingTopic, Decision, Principal, Subject, is_protected_topic};
use serde::Serialize;

use super::binding::{Resource, Rule, operation, principal, snake};
use super::policy::policy;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Page, Render, list};

/// Check whether a principal may perform an operation, and show the deciding ACL.
///
/// The command evaluates the cluster's ACLs locally, as the brokers do. The exit code is 0 even if access is denied.
#[derive(Debug, Args)]
pub struct Test {
    /// Principal; a bare name means User:NAME
    #[arg(value_parser = principal)]
    principal: String,
    /// Operation: read, write, describe, create, delete, alter, …
    #[arg(value_parser = operation)]
    operation: Operation,
    #[command(flatten)]
    resource: Resource,
    /// Client IP address
    #[arg(long, default_value = "127.0.0.1")]
    host: IpAddr,
}

/// The authorization decision.
#[derive(Debug, Serialize)]
pub struct TestResult {
    principal: String,
    host: IpAddr,
    operation: String,
    kind: String,
    name: String,
    allowed: bool,
    /// The reason. Allowed by `rule`, `no_authorizer`, `super_user` or `open_resource`; denied by `rule`,
    /// `no_rule_allows` or `no_rule_covers`.
    decides: &'static str,
    /// The deciding ACL, if any.
    rule: Option<Rule>,
    /// All ACLs that match the resource.
    covering: Vec<Rule>,
    /// Broker settings that could change the decision but are not reported.
    hidden: Vec<&'static str>,
}

impl Render for TestResult {
    fn page(&self, page: &mut Page) {
        let verdict = if self.allowed { Cell::good("allowed") } else { Cell::bad("denied") };
        let why = match self.decides {
            "no_authorizer" => "the brokers have no authorizer, so all operations are allowed",
            "super_user" => "the principal is in the brokers' super.users",
            "open_resource" => "no ACL matches the resource, and allow.everyone.if.no.acl.found is set",
            "no_rule_covers" => "no ACL matches the resource",
            "no_rule_allows" => "ACLs match the resource, but none allows the operation",
            "backing_topic" => "the topic belongs to a stream, and only that stream's AWS API offers the operation",
            _ if self.allowed => "this ACL allows it, and none denies it",
            _ => "this ACL denies it, which overrides all that allow it",
        };

        let asked = format!("{} {} {} from {}", self.operation, self.kind, self.name, self.host);
        page.fields([
            ("principal", self.principal.as_str().into()),
            ("request", asked.into()),
            ("verdict", verdict),
            ("because", why.into()),
        ]);

        if let Some(rule) = &self.rule {
            page.gap();
            page.table(std::slice::from_ref(rule));
        } else if !self.covering.is_empty() {
            page.gap();
            page.line("Matching ACLs:");
            page.table(&self.covering);
        }

        if !self.hidden.is_empty() {
            page.gap();
            let hidden = list(&self.hidden).replace(',', " and ");
            page.line(format_args!("The brokers do not report {hidden}, which may grant more access."));
        }
    }

    fn names(&self) -> Vec<String> {
        vec![if self.allowed { "allowed" } else { "denied" }.to_owned()]
    }
}

impl Subcommand for Test {
    type Output = TestResult;

    const EXAMPLES: &'static [Example] = &[
        example("millrace acl test alice read topic orders --host 10.0.0.7")
            .given(&["millrace acl add alice read topic orders"]),
        example("millrace acl test User:ANONYMOUS create cluster -o name"),
    ];

    async fn run(self, cx: &mut Cx) -> Result<TestResult, Error> {
        let name = self.resource.name()?;
        let client = cx.cluster().await?;
        let backing = backing_topic(client, self.resource.kind, &name).await;
        let covering = AclFilter {
            kind: Some(self.resource.kind),
            pattern: PatternFilter::Match,
            name: Some(name.clone()),
            ..ALL_ACLS
        };

        // Create on the cluster allows creating any topic (`KafkaApis.handleCreateTopics`).
        let by_cluster = self.operation == Operation::Create
            && self.resource.kind == acl::ResourceKind::Topic
            && !is_protected_topic(&name);
        let mut of_cluster = Vec::new();
        let mut hidden = Vec::new();

        let (authorizer, rules) = match client.describe_acls(&covering).await.map_err(Error::from) {
            Ok(mut rules) => {
                if let Some(backing) = &backing {
                    let filter = AclFilter { name: Some(backing.owner.clone()), ..covering };
                    let of_owner = client.describe_acls(&filter).await?;
                    rules.retain(|rule| !of_owner.contains(rule));
                    rules.extend(of_owner);
                }

                if by_cluster {
                    let filter = AclFilter { kind: Some(acl::ResourceKind::Cluster), ..ALL_ACLS };
                    of_cluster = client.describe_acls(&filter).await?;
                }

                let (policy, unreported) = policy(client).await?;
                hidden = unreported;
                (Authorizer::acls(policy), rules)
            }
            Err(Error::Refused { code: ErrorCode::SecurityDisabled, .. }) => (Authorizer::allow_all(), Vec::new()),
            Err(error) => return Err(error),
        };

        let covering = rules.iter().map(Rule::from).collect();
        authorizer.follow(&rules.into_iter().chain(of_cluster).map(Arc::new).collect());
        let principal = Principal::read(&self.principal);
        let subject = Subject { principal: &principal, host: self.host, api: "" };
        let explain = |decision: Decision<'_>| {
            let (decides, rule) = explanation(decision);
            (decision.allow(), decides, rule)
        };
        let evaluate = |kind, name: &str| authorizer.decide(subject, self.operation, kind, name, explain);
        let of_cluster = by_cluster.then(|| evaluate(acl::ResourceKind::Cluster, acl::CLUSTER_NAME));
        let (allowed, decides, rule) = match (of_cluster, &backing) {
            (Some(verdict @ (true, ..)), _) => verdict,
            (_, Some(backing)) => authorizer.decide_backing_topic(subject, self.operation, &name, backing, explain),
            (_, None) => evaluate(self.resource.kind, &name),
        };

        Ok(TestResult {
            principal: self.principal,
            host: self.host,
            operation: snake(self.operation.name()),
            kind: snake(self.resource.kind.name()),
            name,
            allowed,
            decides,
            rule,
            covering,
            hidden: if allowed { Vec::new() } else { hidden },
        })
    }
}

/// The stream whose ACLs apply to this resource.
async fn backing_topic(client: &Client, kind: acl::ResourceKind, name: &str) -> Option<BackingTopic> {
    let backing = BackingTopic::from_name(name).filter(|_| kind == acl::ResourceKind::Topic)?;
    let described = client.topics(&[name.to_owned()]).await;
    let is_absent = described.is_err_and(|error| error.code() == Some(ErrorCode::UnknownTopicOrPartition));
    (!is_absent).then_some(backing)
}

/// The reason as it appears in the output.
fn explanation(decision: Decision<'_>) -> (&'static str, Option<Rule>) {
    match decision {
        Decision::Unguarded => ("no_authorizer", None),
        Decision::SuperUser => ("super_user", None),
        Decision::Open => ("open_resource", None),
        Decision::Allowed(acl) | Decision::Denied(acl) => ("rule", Some(acl.into())),
        Decision::NotAllowed => ("no_rule_allows", None),
        Decision::Uncovered | Decision::NeedsAcl => ("no_rule_covers", None),
        Decision::BackingTopic => ("backing_topic", None),
        // Access keys and listeners exist only inside a broker, and the deny-all authorizer only in its tests.
        Decision::Policy(_) | Decision::NoKey | Decision::NoPolicy | Decision::Nobody | Decision::InterBrokerOnly => {
            ("policy", None)
        }
    }
}
