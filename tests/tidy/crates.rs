//! The directions of dependencies that `docs/architecture.md` states.

use std::collections::BTreeSet;
use std::fs;

use crate::{assert_only_exceptions, root};

/// Each crate's directory and the workspace crates that it may depend on, in the order of that page.
pub const CRATES: &[(&str, &str)] = &[
    ("controller/metadata", ""),
    ("controller/balance", ""),
    ("controller/state", "balance metadata"),
    ("controller/files", ""),
    ("controller/kv", ""),
    ("controller/tasks", ""),
    ("controller/rpc", "metadata"),
    ("controller/node", "files kv metadata rpc state tasks"),
    ("broker/logging", "metadata"),
    ("broker/security", "metadata tasks"),
    ("broker/config", "metadata security"),
    ("broker/protocol/records", ""),
    ("broker/protocol/codec", ""),
    ("broker/protocol/wire", "schema"),
    ("broker/protocol/regex", "metadata"),
    ("broker/protocol/http-client", "security"),
    ("broker/coordinators/runtime", "metadata records schema tasks"),
    ("broker/coordinators/groups", "coordinator metadata records schema"),
    ("broker/coordinators/transactions", "coordinator metadata schema"),
    ("broker/coordinators/share", "coordinator metadata records schema"),
    ("broker/coordinators/leases", "coordinator metadata"),
    ("broker/protocol/client", "metadata records security share wire"),
    ("broker/protocol/net", "client config security tasks wire"),
    ("broker/storage/store", "files kv"),
    ("broker/storage/log", "metadata records store"),
    ("broker/storage/replica", "log metadata records store tasks"),
    ("broker/storage/tiering", "config http-client log metadata records replica store"),
    ("broker/storage/link", "client coordinator http-client metadata records replica security tasks wire"),
    (
        "broker/core",
        "client config controller coordinator groups http-client leases link log logging metadata net records \
         regex replica security share store tasks tiering transactions wire",
    ),
    (
        "broker/api",
        "config controller core groups leases link log logging metadata net records regex replica security share state \
         transactions wire",
    ),
    ("broker/compat", "client"),
    ("broker/services/frontend", "client coordinator metadata security wire"),
    ("broker/services/http", "client security"),
    ("broker/services/admin", "client metadata security wire"),
    ("broker/services/schema-formats", "metadata records schema"),
    ("broker/services/registry", "admin client formats frontend http http-client metadata records security tasks"),
    ("broker/services/console", "admin client formats frontend http metadata registry security"),
    ("broker/services/aws/model", "metadata"),
    ("broker/services/aws/client", "aws-model http-client security"),
    ("broker/services/aws/protocol", "aws-model frontend http metadata security"),
    ("broker/services/aws/kinesis", "aws aws-model client frontend http metadata records security"),
    ("broker/services/aws/delivery", "aws client frontend http-client kinesis metadata security tasks"),
    (
        "broker/services/aws/lambda",
        "aws aws-model client delivery frontend http kinesis metadata records security tasks wire",
    ),
    ("broker/services/aws/dynamodb", "aws aws-model frontend kinesis leases metadata security wire"),
    ("broker/services/aws/cloudwatch", "aws aws-model"),
    (
        "broker/services/aws/firehose",
        "aws aws-model client delivery formats frontend http-client kinesis metadata records security tasks",
    ),
    ("broker/services/aws/video", "aws aws-model client frontend http metadata records security"),
    (
        "broker/server",
        "admin api aws balance client cloudwatch config console controller coordinator core delivery dynamodb \
         files firehose frontend groups http kinesis kv lambda leases link log logging metadata net records \
         registry replica security share state store tasks tiering transactions version video wire",
    ),
    ("admin-cli/agent", "admin aws-client aws-model client files http-client metadata security tasks"),
    ("admin-cli/manager", "admin aws aws-client aws-model client files http http-client metadata security tasks wire"),
    (
        "admin-cli",
        "admin agent aws-client aws-model balance client files formats http-client manager metadata records \
         registry security version video wire",
    ),
];

const AWS: &str = "broker/services/aws/";
/// Services reach these only through Kafka requests.
const BEHIND_THE_PROTOCOL: [&str; 4] = ["broker/api", "broker/core", "broker/storage/", "controller/node"];

#[derive(PartialEq, PartialOrd)]
enum Layer {
    Controller,
    KafkaBroker,
    Services,
    Programs,
}

fn layer(folder: &str) -> Layer {
    if folder.starts_with("controller/") {
        Layer::Controller
    } else if folder.starts_with("broker/services/") {
        Layer::Services
    } else if folder.starts_with("broker/") && folder != "broker/server" {
        Layer::KafkaBroker
    } else {
        Layer::Programs
    }
}

fn row(folder: &str) -> Option<usize> {
    CRATES.iter().position(|(known, _)| *known == folder)
}

/// The rule that a dependency breaks, whatever `CRATES` allows.
fn broken_rule(from: &str, to: &str) -> Option<&'static str> {
    if layer(to) > layer(from) {
        Some("it is in a higher layer")
    } else if row(to) > row(from) {
        Some("it is in a later row")
    } else if layer(from) == Layer::Services && BEHIND_THE_PROTOCOL.iter().any(|part| to.starts_with(part)) {
        Some("a service is a Kafka client")
    } else if to.starts_with(AWS) && !from.starts_with(AWS) && layer(from) != Layer::Programs {
        Some("shared code belongs in frontend")
    } else {
        None
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

/// The workspace crates in all of a manifest's tables but that for tests, without `millrace-`.
fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let tables = manifest.split("\n[").filter(|table| !table.starts_with("dev-dependencies"));
    tables.flat_map(str::lines).filter_map(|line| line.strip_prefix("millrace-")?.split(['.', ' ']).next())
}

#[test]
fn crates_depend_only_on_lower_crates() {
    let workspace = read("Cargo.toml");
    let mut findings = Vec::new();
    for (folder, allowed) in CRATES {
        for name in dependencies(&read(&format!("{folder}/Cargo.toml"))) {
            let (_, rest) = workspace.split_once(&format!("\nmillrace-{name} = {{ path = \"")).unwrap();
            let (path, _) = rest.split_once('"').unwrap();

            if let Some(rule) = broken_rule(folder, path) {
                findings.push(format!("{folder} {name}: {rule}"));
            } else if !allowed.split(' ').any(|allowed| allowed == name) {
                findings.push(format!("{folder} {name}: CRATES does not allow this dependency"));
            }
        }
    }
    assert_only_exceptions("graph", findings);
}

#[test]
fn each_direction_has_a_rule() {
    let cases = [
        ("broker/core", "broker/services/frontend", Some("it is in a higher layer")),
        ("broker/storage/log", "broker/storage/replica", Some("it is in a later row")),
        ("broker/services/registry", "broker/storage/log", Some("a service is a Kafka client")),
        ("broker/services/aws/video", "broker/services/frontend", None),
    ];
    for (from, to, rule) in cases {
        assert_eq!(broken_rule(from, to), rule, "{from} {to}");
    }
    assert!(broken_rule("broker/services/registry", "broker/services/aws/protocol").is_some());
}

#[test]
fn the_page_lists_every_crate_in_order() {
    let folders = Vec::from_iter(CRATES.iter().map(|(folder, _)| *folder));
    let page = read("docs/architecture.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    assert_eq!(Vec::from_iter(rows), folders);

    let workspace = read("Cargo.toml");
    let members = workspace.lines().filter_map(|line| line.strip_prefix("    \"")?.strip_suffix("\","));
    let product = members.filter(|folder| !folder.starts_with("tests") && !folder.starts_with("tools/"));
    assert_eq!(BTreeSet::from_iter(product), BTreeSet::from_iter(folders));
}

#[test]
fn the_paths_on_the_page_exist() {
    let page = read("docs/architecture.md");
    let quoted = page.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    for path in quoted.filter(|text| !text.contains(['<', ' ']) && !text.contains("SERVICE")) {
        let is_path = path.split_once('/').is_some_and(|(top, _)| root().join(top).is_dir());
        assert!(!is_path || root().join(path).exists(), "{path}");
    }
}
