//! Field paths and types of JSON output and of Helm values.

use std::fs;

use anyhow::{Context, Result};
use serde_json::{Deserializer, Value};

use super::node::Node;
use super::{Lines, check_list, source};

/// Commands whose golden output is truncated, so this test runs them itself.
const TRUNCATED: [(&str, &str); 3] =
    [("api-versions", ""), ("bench", "--seconds 1 --rate 100 --clients 1"), ("broker log-dirs", "")];

/// Adds a line for each field. A null has no type, so any later type satisfies its line.
pub fn add_fields(path: &str, value: &Value, lines: &mut Lines) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => " boolean",
        Value::Number(_) => " number",
        Value::String(_) => " string",
        Value::Array(items) => {
            items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, lines));
            " array"
        }
        Value::Object(fields) => {
            fields.iter().for_each(|(name, field)| add_fields(&format!("{path}.{name}"), field, lines));
            " object"
        }
    };
    lines.insert(format!("{path}{kind}"));
}

/// The `command::` tests compare the golden files with the real output, including that of multi-node clusters.
#[test]
fn json_fields_remain() -> Result<()> {
    let node = Node::new(&[("logging.format", "json")])?;
    let broker = node.start()?;
    let mut lines = Lines::new();
    let log = broker.log_text();
    add_fields("log $", &serde_json::from_str(log.lines().next().context("empty log")?)?, &mut lines);
    fs::write(
        node.dir().join("record"),
        r#"{"key":"k","value":{"base64":"/w=="},"headers":[{"name":"h","value":"v"}]}"#,
    )?;
    let extra = [("topic create", "t"), ("produce", "t record --format json"), ("consume", "t")];
    for (command, args) in extra.into_iter().chain(TRUNCATED) {
        add_fields(&format!("{command} $"), &node.cli(&format!("{command} {args}"))?, &mut lines);
    }
    for file in fs::read_dir(source("tests/tests/command/formats"))? {
        let golden = fs::read_to_string(file?.path())?;
        for (args, output) in golden.split("$ millrace ").filter_map(|case| case.split_once('\n')) {
            if !args.ends_with(" json") || TRUNCATED.iter().any(|(command, _)| args.starts_with(*command)) {
                continue;
            }
            let words: Vec<&str> = args.split(' ').collect();
            let length = if ["consume", "doctor", "produce"].contains(&words[0]) { 1 } else { 2 };
            for value in Deserializer::from_str(output).into_iter::<Value>() {
                add_fields(&format!("{} $", words[..length].join(" ")), &value.context(args.to_owned())?, &mut lines);
            }
        }
    }
    check_list("json.txt", &lines)
}

#[test]
fn helm_values_remain() -> Result<()> {
    let values: Value =
        serde_saphyr::from_str(&fs::read_to_string(source("docker/helm/millrace/values.yaml"))?).unwrap();
    let mut lines = Lines::new();
    add_fields(".Values", &values, &mut lines);
    check_list("helm.txt", &lines)
}

#[test]
fn helm_values_of_the_manager_remain() -> Result<()> {
    let text = fs::read_to_string(source("docker/helm/millrace-manager/values.yaml"))?;
    let mut lines = Lines::new();
    add_fields(".Values", &serde_saphyr::from_str(&text).unwrap(), &mut lines);
    check_list("manager-helm.txt", &lines)
}
