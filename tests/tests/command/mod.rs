//! Tests of the `millrace` CLI, including secured clusters with an application's `client.properties`. `PEER=kafka` runs
//! the single-broker tests against Apache Kafka.

mod chapter;
mod cleanup_policy;
mod connection_errors;
pub mod conventions;
mod copy;
mod copy_resume;
mod denials;
mod doctor;
mod drain;
mod dry_runs;
mod examples;
mod feature_levels;
mod formats;
mod formats_dynamic;
mod group_consumer;
mod groups;
mod input;
mod listeners;
mod progress;
mod rebalance;
mod records;
mod scale;
mod scripts;
mod settings;
mod support_bundle;
mod terminal;
pub mod tiered;
mod topics;
mod usage;
mod users_and_acls;

use std::path::Path;
use std::process::Command;

use millrace_tests::harness;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Runs `millrace` with `lines` as its command config. Returns whether it succeeded, and its output.
fn millrace(dir: &Path, address: &str, lines: &str, args: &[&str]) -> (bool, String) {
    let file = dir.join("client.properties");
    std::fs::write(&file, lines).unwrap();
    let mut command = Command::new(harness::program("millrace"));
    command.args(["--bootstrap-server", address, "--command-config"]).arg(file).args(args);
    let done = command.output().unwrap();
    let text = [done.stdout, done.stderr].concat();
    (done.status.success(), String::from_utf8(text).unwrap())
}

/// Client properties for a user with a password.
fn user(protocol: &str, mechanism: &str, (name, password): (&str, &str)) -> String {
    let module = match mechanism {
        "PLAIN" => PLAIN,
        _ => "org.apache.kafka.common.security.scram.ScramLoginModule",
    };
    format!(
        "security.protocol={protocol}\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config={module} required \\\n  username=\"{name}\" password=\"{password}\";\n"
    )
}
