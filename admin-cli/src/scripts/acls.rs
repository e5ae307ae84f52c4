//! `kafka-acls.sh` (`AclCommand.java`).

use clap::Parser;

use super::{ConnectionArgs, Line, Script, flag, option, words};

/// List, add and remove ACLs.
#[derive(Debug, Parser)]
#[command(group(clap::ArgGroup::new("action").required(true)))]
pub struct Acls {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[arg(long, groups = ["action", "change"])]
    add: bool,
    /// Remove the ACLs that --add would create; without a principal, all ACLs of the resource
    #[arg(long, groups = ["action", "change"])]
    remove: bool,
    #[arg(long, group = "action")]
    list: bool,
    /// User:NAME (repeatable)
    #[arg(long, requires = "change")]
    allow_principal: Vec<String>,
    /// Host to allow (repeatable) [default: all hosts]
    #[arg(long, requires = "allow_principal")]
    allow_host: Vec<String>,
    /// User:NAME (repeatable)
    #[arg(long, requires = "change")]
    deny_principal: Vec<String>,
    /// Host to deny (repeatable) [default: all hosts]
    #[arg(long, requires = "deny_principal")]
    deny_host: Vec<String>,
    /// List only this principal's ACLs
    #[arg(long, requires = "list")]
    principal: Option<String>,
    /// Operation (repeatable) [default: all]
    #[arg(long, requires = "change")]
    operation: Vec<String>,
    /// The operations that a producer needs
    #[arg(long, requires = "change", conflicts_with = "operation")]
    producer: bool,
    /// The operations that a consumer needs
    #[arg(long, requires = "change", conflicts_with = "operation")]
    consumer: bool,
    /// With --producer, include idempotent writes
    #[arg(long, requires = "producer")]
    idempotent: bool,
    #[arg(long)]
    topic: Vec<String>,
    #[arg(long)]
    group: Vec<String>,
    #[arg(long)]
    transactional_id: Vec<String>,
    #[arg(long)]
    cluster: bool,
    /// Pattern type; --remove also accepts any, which matches both types
    #[arg(long, default_value = "literal", requires = "change", value_parser = ["literal", "prefixed", "any"])]
    resource_pattern_type: String,
    /// Do not ask for confirmation
    #[arg(long)]
    force: bool,
}

/// Operations with a resource type and name.
type ResourceOperations = (String, Line);

/// A principal, a host, and whether access is denied.
type Grantee = (String, Line, bool);

/// The operations that a shorthand grants on topics, groups and transactional IDs.
const PRODUCER: [&str; 3] = ["write,describe,create", "", "write,describe"];
const CONSUMER: [&str; 3] = ["read,describe", "read", ""];

impl Acls {
    /// The given resource names by type.
    fn named(&self) -> [(&'static str, &[String]); 3] {
        [("topic", &self.topic), ("group", &self.group), ("transactional_id", &self.transactional_id)]
    }

    /// The operations for each resource.
    fn resources(&self) -> Vec<ResourceOperations> {
        let mut found = Vec::new();
        let mut add = |operations: &str, kind: &str, names: &[String]| {
            let resource = |name: &String| (operations.to_owned(), vec![kind.to_owned(), name.clone()]);
            found.extend(names.iter().map(resource));
        };
        let typed = if self.operation.is_empty() { "all".to_owned() } else { self.operation.join(",") };

        for (at, (kind, names)) in self.named().into_iter().enumerate() {
            let shorthands = [(self.producer, PRODUCER[at]), (self.consumer, CONSUMER[at])];
            let granted = shorthands.into_iter().filter(|(is_one, operations)| *is_one && !operations.is_empty());
            for (_, operations) in granted {
                add(operations, kind, names);
            }
            if !(self.producer || self.consumer) {
                add(&typed, kind, names);
            }
        }

        if self.idempotent {
            found.push(("idempotent_write".to_owned(), words("cluster")));
        } else if self.cluster && !(self.producer || self.consumer) {
            found.push((typed, words("cluster")));
        }
        found
    }

    /// Pairs every principal with each of its hosts, or with `anywhere` if it has none.
    fn grantees(&self, anywhere: &[String]) -> Vec<Grantee> {
        let mut grantees = Vec::new();
        for (principals, hosts, deny) in
            [(&self.allow_principal, &self.allow_host, false), (&self.deny_principal, &self.deny_host, true)]
        {
            let mut from: Vec<Line> = hosts.iter().map(|host| option("--host", [host])).collect();
            if from.is_empty() {
                from.push(anywhere.to_vec());
            }
            grantees.extend(
                principals.iter().flat_map(|who| from.iter().map(move |from| (who.clone(), from.clone(), deny))),
            );
        }

        grantees
    }

    fn add(&self) -> Vec<Line> {
        let grantees = self.grantees(&[]);
        let mut lines = Vec::new();
        for (operations, resource) in self.resources() {
            for (who, from, deny) in &grantees {
                let mut line = [self.connection.to(words("acl add")), from.clone()].concat();
                line.extend(flag("--deny", *deny));
                line.extend(flag("--prefixed", self.resource_pattern_type == "prefixed"));
                line.extend([who.clone(), operations.clone()]);
                line.extend(resource.clone());
                lines.push(line);
            }
        }

        lines
    }

    fn remove(&self) -> Vec<Line> {
        let mut start = self.connection.to(words("acl remove"));
        start.extend(flag("--yes", self.force));
        if self.resource_pattern_type != "any" {
            start.extend(option("--pattern", [&self.resource_pattern_type]));
        }

        let grantees = self.grantees(&option("--host", ["*"]));
        let mut lines = Vec::new();
        for (operations, resource) in self.resources() {
            for (who, from, deny) in &grantees {
                let permission = if *deny { "deny" } else { "allow" };
                let line = [start.clone(), option("--permission", [permission]), option("--principal", [who])].concat();
                let line = [line, from.clone()].concat();
                let one = |operation| [line.clone(), option("--operation", [operation]), resource.clone()].concat();
                lines.extend(operations.split(',').map(one));
            }
            if grantees.is_empty() {
                lines.push([start.clone(), resource].concat());
            }
        }

        lines
    }

    fn list(&self) -> Vec<Line> {
        let named = self.named().into_iter();
        let mut of: Vec<Line> =
            named.flat_map(|(kind, names)| names.iter().map(move |name| vec![kind.to_owned(), name.clone()])).collect();
        of.extend(self.cluster.then(|| words("cluster")));
        if of.is_empty() {
            of.push(Line::new());
        }
        let line = [self.connection.to(words("acl list")), option("--principal", self.principal.as_ref())].concat();
        of.into_iter().map(|of| [line.clone(), of].concat()).collect()
    }
}

impl Script for Acls {
    fn lines(self) -> Result<Vec<Line>, String> {
        if self.list {
            return Ok(self.list());
        }

        let nobody = self.allow_principal.is_empty() && self.deny_principal.is_empty();
        let lines = match self.remove {
            true => self.remove(),
            false if nobody => return Err("specify --allow-principal or --deny-principal".to_owned()),
            false if self.resource_pattern_type == "any" => {
                return Err("--add needs a literal or prefixed pattern type".to_owned());
            }
            false => self.add(),
        };

        if lines.is_empty() {
            Err("specify a resource: --topic, --group, --transactional-id or --cluster".to_owned())
        } else {
            Ok(lines)
        }
    }
}
