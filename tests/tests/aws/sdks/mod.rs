//! AWS's SDKs, CLI, KPL and KCL, with their default transports.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{kinesis_jars, node_modules, old_kpl_jars, require, virtual_environment};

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
    aws.run(javac.args(classes.iter().map(|class| source(&format!("sdks/{class}.java")))))?;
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
    let class_path = compile(&mut aws, &jars, &["java/Sdk"])?;
    aws.run(aws.command("java").args([
        "-Xmx256m",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        &class_path,
        "Sdk",
    ]))
}

/// The KPL speaks only TLS, and other clients use the same port without it.
fn with_kpl(nodes: i32, jars: &Path, classes: &[&str], module: &str, test: &str) -> Result<()> {
    let python = python()?;
    let mut ca_file = String::new();
    let mut aws = Aws::start(nodes, |plan, dir| {
        let authority = Authority::new(dir, "ca");
        ca_file.clone_from(&authority.file);
        let plan = plan.set("aws.s3.directory", &dir.join("buckets").to_string_lossy());
        Ok(plan.set("listener.name.aws.ssl.keystore.location", &authority.issue("broker")))
    })?;

    let class_path = compile(&mut aws, jars, classes)?;
    aws.run(script(&aws, &python, module, test).env("CLASSPATH", class_path).env("CA_FILE", ca_file))
}

fn kpl_and_kcl(nodes: i32, test: &str) -> Result<()> {
    with_kpl(nodes, &kinesis_jars()?, &["java/Producer", "java/Worker"], "test_kcl", test)
}

fn old_kpl() -> Result<()> {
    require::program("openssl");
    with_kpl(1, &old_kpl_jars()?, &["old_kpl/OldProducer"], "test_old_kpl", "test_")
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
        the_old_kpl_finds_its_account: old_kpl();
        cli_commands_on_one_node: cli(1);
        java_clients_on_three_nodes: java(3);
        kcl_polling_on_one_node: kpl_and_kcl(1, "test_polling");
        kcl_polling_on_three_nodes: kpl_and_kcl(3, "test_polling");
        kcl_fan_out_on_one_node: kpl_and_kcl(1, "test_fan_out");
        kcl_fan_out_on_three_nodes: kpl_and_kcl(3, "test_fan_out");
    }
}
