//! The checkpoint file when it is shared, damaged or another program's.

use std::fs;

use anyhow::Result;
use serde_json::json;

use super::{Host, TOPIC, start_cluster, values, wait_for_value};

#[test]
fn a_second_agent_is_refused_until_the_first_is_dead() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"initialPosition": "END_OF_FILE"}))?;
    host.append("app.log", "old\n")?;
    let agent = host.start()?;
    let (code, _, log) = host.run(&["--once"])?;
    assert!(code == 1 && log.contains("another agent is using"), "{log}");
    drop(agent);
    // END_OF_FILE applied at the first start only.
    host.append("app.log", "new\n")?;
    host.once()?;
    assert_eq!(values(&cluster, TOPIC)?, ["new"]);
    Ok(())
}

#[test]
fn damage_sends_everything_again() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"initialPosition": "END_OF_FILE"}))?;
    host.append("app.log", "1\n")?;
    host.once()?;
    let intact = fs::read_to_string(host.path("checkpoints"))?;
    for damaged in [intact.replace(r#""offset":2"#, r#""offset":4"#), intact[..intact.len() / 2].into(), String::new()]
    {
        fs::write(host.path("checkpoints"), &damaged)?;
        host.append("app.log", "2\n")?;
        let (summary, log) = host.once()?;
        assert!(log.contains("is damaged"), "{log}");
        assert_eq!(summary["sent_records"], fs::read_to_string(host.path("app.log"))?.lines().count());
        assert_eq!(fs::read_to_string(host.path("checkpoints.damaged"))?, damaged);
        assert_eq!(host.once()?.0["sent_records"], 0);
    }
    Ok(())
}

#[test]
fn the_kinesis_agents_database_is_left_alone_and_a_pattern_never_matches_the_checkpoints() -> Result<()> {
    let cluster = start_cluster()?;
    let host = Host::new(&cluster, json!({"filePattern": "{app,check}*"}))?;
    host.append("checkpoints", "SQLite format 3\0\n")?;
    host.append("app.log", "1\n")?;
    let agent = host.start()?;
    wait_for_value(&cluster, TOPIC, "1")?;
    agent.stop()?;
    assert_eq!(host.once()?.0["files"], 1);
    assert_eq!(values(&cluster, TOPIC)?, ["1"]);
    assert_eq!(fs::read_to_string(host.path("checkpoints"))?, "SQLite format 3\0\n");
    Ok(())
}
