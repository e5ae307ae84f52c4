//! AWS's SDKs, CLI, KPL and KCL, with their default transports.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{kinesis_jars, node_modules, virtual_environment};

use super::fixture::{Aws, source};

fn python() -> Result<PathBuf> {
    virtual_environment("py-aws-sdks", &source("sdks/requirements.txt"))
}

fn script(aws: &Aws, python: &Path, module: &str, test: &str) -> Command {
    let mut command = aws.command(python);
    command.env("PYTHONPATH", source("sdks")).arg(source("python/test_support.py")).args([module, test]);
    command
}

/// Compiles the programs into the working directory, and returns their class path.
fn compile(aws: &mut Aws, jars: &Path, classes: &[&str]) -> Result<String> {
    let class_path = format!("{}/*:.", jars.display());
    let mut javac = aws.command("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-proc:none", "-d", ".", "-cp", &class_path]);
    aws.run(javac.args(classes.iter().map(|class| source(&format!("sdks/java/{class}.java")))))?;
    Ok(class_path)
}

fn cli(nodes: i32) -> Result<()> {
    let python = python()?;
    let mut aws = Aws::start(nodes, |plan, _| Ok(plan))?;
    aws.run(&mut script(&aws, &python, "test_cli", "test_"))
}

fn javascript(nodes: i32) -> Result<()> {
    let modules = node_modules("node-aws", &source("sdks/node/package.json"))?;
    let mut aws = Aws::start(nodes, |plan, _| Ok(plan))?;
    aws.run(aws.command("node").env("NODE_PATH", modules).arg(source("sdks/node/test_sdk.js")))
}

fn java(nodes: i32) -> Result<()> {
    let jars = kinesis_jars()?;
    let mut aws = Aws::start(nodes, |plan, _| Ok(plan))?;
    let class_path = compile(&mut aws, &jars, &["Sdk"])?;
    aws.run(aws.command("java").args([
        "-Xmx256m",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        &class_path,
        "Sdk",
    ]))
}

/// The KPL speaks only TLS, and the workers use the same port without it.
fn kpl_and_kcl(nodes: i32, test: &str) -> Result<()> {
    let (jars, python, mut ca_file) = (kinesis_jars()?, python()?, String::new());
    let mut aws = Aws::start(nodes, |plan, dir| {
        let authority = Authority::new(dir, "ca");
        ca_file.clone_from(&authority.file);
        Ok(plan.set("listener.name.aws.ssl.keystore.location", &authority.issue("broker")))
    })?;
    let class_path = compile(&mut aws, &jars, &["Producer", "Worker"])?;
    aws.run(script(&aws, &python, "test_kcl", test).env("CLASSPATH", class_path).env("CA_FILE", ca_file))
}

macro_rules! tests {
    ($($name:ident: $body:expr;)*) => {
        $(#[test]
        fn $name() -> Result<()> {
            $body
        })*
    };
}

tests! {
    cli_on_three_nodes: cli(3);
    javascript_on_one_node: javascript(1);
    javascript_on_three_nodes: javascript(3);
    java_clients_on_one_node: java(1);
    kcl_processes_and_checkpoints_on_one_node: kpl_and_kcl(1, "test_one_worker");
}

mod full {
    use super::*;

    tests! {
        cli_commands_on_one_node: cli(1);
        java_clients_on_three_nodes: java(3);
        kcl_polling_on_one_node: kpl_and_kcl(1, "test_polling");
        kcl_polling_on_three_nodes: kpl_and_kcl(3, "test_polling");
        kcl_fan_out_on_one_node: kpl_and_kcl(1, "test_fan_out");
        kcl_fan_out_on_three_nodes: kpl_and_kcl(3, "test_fan_out");
    }
}
