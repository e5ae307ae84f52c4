//! AWS's SDKs, CLI, KPL and KCL, with their default transports.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::harness::{
    kcl1_jars, kcl2_jars, kinesis_jars, lambda_emulator, node_modules, old_kpl_jars, require, virtual_environment,
};

use super::fixture::{Aws, source};

fn python() -> Result<PathBuf> {
    virtual_environment("py-aws-sdks", &source("sdks/requirements.txt"))
}

fn script(aws: &Aws, python: &Path, module: &str, test: &str) -> Command {
    let mut command = aws.command(python);
    command.env("PYTHONPATH", source("sdks")).arg(source("python/test_support.py")).args([module, test]);
    command
}

/// Compiles the programs into a directory of their own, and returns their class path.
fn compile(aws: &mut Aws, jars: &Path, classes: &[&str]) -> Result<String> {
    let directory = classes[0].replace('/', "-");
    let class_path = format!("{}/*:{directory}", jars.display());
    let mut javac = aws.command("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-proc:none", "-d", &directory, "-cp", &class_path]);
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

/// The KPL speaks only TLS, and other clients use the same port without it. Returns the command of a test module.
fn with_kpl(nodes: i32, module: &str, test: &str) -> Result<(Aws, Command)> {
    let python = python()?;
    let mut ca_file = String::new();
    let aws = Aws::start(nodes, |plan, dir| {
        let authority = Authority::new(dir, "ca");
        ca_file.clone_from(&authority.file);
        let plan = plan.set("aws.s3.directory", &dir.join("buckets").to_string_lossy());
        let plan = plan.set("aws.lambda.endpoint", "http://127.0.0.1:8080").set("aws.lambda.max.concurrency", "1");
        Ok(plan.set("listener.name.aws.ssl.keystore.location", &authority.issue("broker")))
    })?;

    let mut command = script(&aws, &python, module, test);
    command.env("CA_FILE", ca_file);
    Ok((aws, command))
}

#[derive(Clone, Copy)]
enum Kcl {
    V1,
    V2,
    V3,
}

fn kpl_and_kcl(nodes: i32, kcl: Kcl, test: &str) -> Result<()> {
    let kpl = kinesis_jars()?;
    let (jars, classes): (_, &[&str]) = match kcl {
        Kcl::V1 => (kcl1_jars()?, &["kcl1/Worker"]),
        Kcl::V2 => (kcl2_jars()?, &["kcl2/Worker", "processor/Processor"]),
        Kcl::V3 => (kpl.clone(), &["java/Worker", "processor/Processor"]),
    };

    let (mut aws, mut command) = with_kpl(nodes, "test_kcl", test)?;
    command.env("WORKER_CLASSPATH", compile(&mut aws, &jars, classes)?);
    command.env("PRODUCER_CLASSPATH", compile(&mut aws, &kpl, &["java/Producer"])?);
    aws.run(&mut command)
}

fn kpl_and_lambda(nodes: i32, test: &str) -> Result<()> {
    let kpl = kinesis_jars()?;
    let emulator = lambda_emulator()?;
    let (mut aws, mut command) = with_kpl(nodes, "test_emulator", test)?;
    command.env("PRODUCER_CLASSPATH", compile(&mut aws, &kpl, &["java/Producer"])?);
    aws.run(command.env("EMULATOR", emulator))
}

fn manual() -> Result<()> {
    let class_path = format!("{}/*", kinesis_jars()?.display());
    let emulator = lambda_emulator()?;
    let (mut aws, mut command) = with_kpl(1, "test_manual", "test_")?;
    aws.run(command.env("CLASSPATH", class_path).env("EMULATOR", emulator))
}

fn old_kpl() -> Result<()> {
    require::program("openssl");
    let jars = old_kpl_jars()?;
    let (mut aws, mut command) = with_kpl(1, "test_old_kpl", "test_")?;
    command.env("CLASSPATH", compile(&mut aws, &jars, &["old_kpl/OldProducer"])?);
    aws.run(&mut command)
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
    kcl_processes_and_checkpoints_on_one_node: kpl_and_kcl(1, Kcl::V3, "test_one_worker");
    kcl_1_processes_and_checkpoints_on_one_node: kpl_and_kcl(1, Kcl::V1, "test_one_worker");
    the_emulator_runs_a_handler: kpl_and_lambda(1, "test_errors");
}

mod full {
    use super::*;

    tests! {
        the_old_kpl_finds_its_account: old_kpl();
        cli_commands_on_one_node: cli(1);
        java_clients_on_three_nodes: java(3);
        the_examples_of_the_manual_work: manual();
        kcl_polling_on_one_node: kpl_and_kcl(1, Kcl::V3, "test_polling");
        kcl_polling_on_three_nodes: kpl_and_kcl(3, Kcl::V3, "test_polling");
        kcl_fan_out_on_one_node: kpl_and_kcl(1, Kcl::V3, "test_fan_out");
        kcl_1_processes_a_million_records: kpl_and_kcl(3, Kcl::V1, "test_million");
        kcl_2_processes_a_million_records: kpl_and_kcl(3, Kcl::V2, "test_million");
        kcl_3_processes_a_million_records: kpl_and_kcl(3, Kcl::V3, "test_million");
        a_mapping_processes_a_million_records: kpl_and_lambda(3, "test_million");
    }
}
