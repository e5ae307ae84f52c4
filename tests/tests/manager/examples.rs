//! Runs the examples of `--help` that use the manager, and the examples of the manual.

use anyhow::{Context, Result, ensure};
use millrace_tests::harness::repo_root;
use serde_json::Value;

use super::fixture::Machine;

const CLEAN: &str = "for noun in connector cluster; do
  millrace $noun list -o name | xargs -r -n1 millrace $noun delete --yes
done";

/// Returns the standard output.
fn run(machine: &Machine, script: &str) -> Result<String> {
    let output = machine.command("bash")?.args(["-eo", "pipefail", "-c", script]).output()?;
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "{script}\n{}\n{out}{err}", output.status);
    Ok(out.into_owned())
}

fn help_examples_work(machine: &Machine, nouns: &[&str]) -> Result<()> {
    let verbs: Value = serde_json::from_str(&run(machine, "millrace reference -o json")?)?;
    let verbs = verbs
        .as_array()
        .context("no verbs")?
        .iter()
        .filter(|verb| nouns.iter().any(|noun| verb["command"][0] == *noun));
    let examples = verbs.filter_map(|verb| verb["examples"].as_array()).flatten();
    let examples: Vec<&Value> = examples.filter(|example| example["on"] == "manager").collect();
    ensure!(examples.len() > 5, "only {} examples are listed", examples.len());
    for example in examples {
        for line in example["given"].as_array().context("given")?.iter().chain([&example["line"]]) {
            run(machine, line.as_str().context("not a text")?)?;
        }
        run(machine, CLEAN)?;
    }
    machine.wait_until_no_process_is_left()
}

#[test]
fn the_cluster_examples_work() -> Result<()> {
    help_examples_work(&Machine::isolated()?, &["manager", "cluster"])
}

mod full {
    use super::*;

    #[test]
    fn connector_examples_work() -> Result<()> {
        help_examples_work(&Machine::with_connect()?, &["connector"])
    }

    /// A line that starts with `# ` is output that the commands must print.
    #[test]
    fn commands_of_the_quick_start_work() -> Result<()> {
        let machine = Machine::with_connect()?;
        let page = std::fs::read_to_string(repo_root().join("docs/manager.md"))?;
        let section =
            page.split("\n## ").find(|section| section.starts_with("Quick start")).context("no quick start")?;
        let script: String = section.split("```sh\n").skip(1).filter_map(|block| block.split("```").next()).collect();
        let output = run(&machine, &script)?;
        for expected in script.lines().filter_map(|line| line.strip_prefix("# ")) {
            ensure!(output.contains(expected), "{expected:?} is missing from:\n{output}");
        }
        machine.wait_until_no_process_is_left()
    }
}
