//! A symbolic link that a logging library points to each new file.

use std::fs;

use anyhow::Result;
use serde_json::json;

use super::{Host, sorted_values, start_cluster};

fn start_file(host: &Host, name: &str, line: usize) -> Result<()> {
    fs::create_dir_all(host.path(name).with_file_name(""))?;
    host.append(name, format!("{line}\n"))?;
    std::os::unix::fs::symlink(name, host.path("link"))?;
    Ok(fs::rename(host.path("link"), host.path("app.log"))?)
}

#[test]
fn a_stopped_agent_misses_no_target_and_sends_no_other_instance() -> Result<()> {
    let mut cluster = start_cluster()?;
    let names = ["web-2025-01-0#-@.log", "logs/2025/01/0#/web@.log", "web.host@.INFO.20250101-0#0000.#7"];

    for (index, name) in names.into_iter().enumerate() {
        let topic = format!("t{index}");
        cluster.create_topic(&topic, 1, 1, &[])?;
        let host = Host::new(&cluster, json!({"topic": topic}))?;

        for lines in [1..2, 2..5] {
            for line in lines {
                let name = name.replace('#', &line.to_string());
                start_file(&host, &name.replace('@', "01"), line)?;
                host.append(&name.replace('@', "02"), "another instance\n")?;
            }
            host.once()?;
        }
        assert_eq!(sorted_values(&cluster, &topic)?, ["1", "2", "3", "4"], "{name}");
    }
    Ok(())
}
