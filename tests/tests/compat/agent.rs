//! The agent continues from a release's checkpoint file.

use std::fs::{self, File};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use millrace_tests::harness::Broker;

use super::node::Node;
use super::{fixtures, recording};

/// The checkpoints hold absolute paths. This one is the same in every run.
const CONFIG: &str = r#"{"checkpointFile": "checkpoints", "flows": [
    {"filePattern": "/proc/self/cwd/app.log", "topic": "logs", "initialPosition": "START_OF_FILE"}]}"#;
const AGENT: &str = "agent -c agent.json --once";

fn write(node: &Node, name: &str, text: &str, second: u64) -> Result<()> {
    let path = node.dir().join(name);
    fs::write(&path, text)?;
    Ok(File::open(path)?.set_modified(UNIX_EPOCH + Duration::from_secs(second))?)
}

fn start(node: &Node) -> Result<Broker> {
    let broker = node.start()?;
    node.cli("topic create logs")?;
    fs::write(node.dir().join("agent.json"), CONFIG)?;
    write(node, "app-2020-01-01.log", "before the first start\n", 1)?;
    Ok(broker)
}

#[test]
fn only_the_lines_after_the_checkpoint_are_sent() -> Result<()> {
    let sent = "sent\n".repeat(500);
    if let Some(file) = recording("agent-checkpoints")? {
        let node = Node::new(&[])?;
        let _broker = start(&node)?;
        write(&node, "app.log", &sent, 2)?;
        node.cli(AGENT)?;
        fs::copy(node.dir().join("checkpoints"), file)?;
    }

    for file in fixtures("agent-checkpoints")? {
        let node = Node::new(&[])?;
        let _broker = start(&node)?;
        fs::copy(file, node.dir().join("checkpoints"))?;
        // An inode cannot be restored, so the file returns as its rotated copy.
        write(&node, "app.log.1", &format!("{sent}1\n"), 3)?;
        write(&node, "app.log", "2\n", 4)?;
        for _ in 0..2 {
            node.cli(AGENT)?;
            assert_eq!(node.run("millrace consume logs")?, "1\n2\n");
        }
    }
    Ok(())
}
