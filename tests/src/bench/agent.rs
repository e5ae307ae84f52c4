//! The benchmark of `millrace agent`.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::scenarios::{Bench, Row, TOPIC};
use super::{GB, MIB, RECORD, Variant};
use crate::cluster::Cluster;
use crate::harness::{Dir, Peer, free_port, proc, program};
use crate::raw::fill;

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("agent-topic", Bench::agent_topic), ("agent-stream", Bench::agent_stream)];

const GIGABYTES: f64 = 1.0;
const LATEST: i64 = -1;
const TIMEOUT: Duration = Duration::from_secs(600);

impl Bench {
    fn agent_topic(&mut self, variant: Variant) -> Result<()> {
        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, 1, 1, variant.topic_configs())?;
        self.agent("agent to a topic", variant, &cluster, json!({"flows": [{"topic": TOPIC}]}))
    }

    fn agent_stream(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() != Peer::Millrace {
            return Ok(());
        }
        let address = format!("127.0.0.1:{}", free_port()?);
        let cluster = self.single_node(variant, &[("aws.listeners", &address)])?;
        let mut create = Command::new("curl");
        create.args([
            "-sSf",
            "--noproxy",
            "*",
            "--aws-sigv4",
            "aws:amz:us-east-1:kinesis",
            "-u",
            "dummy:dummy",
            &address,
        ]);
        create.args([
            "-H",
            "x-amz-target: Kinesis_20131202.CreateStream",
            "-H",
            "content-type: application/x-amz-json-1.1",
        ]);
        let created = create.arg("-d").arg(json!({"StreamName": TOPIC, "ShardCount": 1}).to_string()).output()?;
        ensure!(created.status.success(), "CreateStream: {}", String::from_utf8_lossy(&created.stderr));
        let config = json!({"kinesis.endpoint": format!("http://{address}"), "awsAccessKeyId": "dummy",
            "awsSecretAccessKey": "dummy", "maxSendingThreads": 4, "flows": [{"kinesisStream": TOPIC}]});
        self.agent("agent to a stream", variant, &cluster, config)
    }

    /// Sends a file of 1 KiB lines, from the agent's start until the last line is committed.
    fn agent(&mut self, row: &str, variant: Variant, cluster: &Cluster, mut config: Value) -> Result<()> {
        let (dir, lines) = (Dir::temp()?, self.options.bytes(GIGABYTES) / RECORD as u64);
        let (mut file, mut line) = (BufWriter::new(File::create(dir.path().join("app.log"))?), [0; RECORD]);
        for number in 0..lines {
            fill(&mut line, number);
            for byte in line.iter_mut() {
                *byte = b'0' + *byte % 64;
            }
            line[RECORD - 1] = b'\n';
            file.write_all(&line)?;
        }
        file.into_inner()?.sync_all()?;
        config["checkpointFile"] = json!("checkpoints");
        let flow = &mut config["flows"][0];
        (flow["filePattern"], flow["initialPosition"]) = (json!("app.log"), json!("START_OF_FILE"));
        flow["maxBufferAgeMillis"] = json!(100);
        fs::write(dir.path().join("agent.json"), config.to_string())?;

        let (mut conn, start) = (cluster.connect(1)?, Instant::now());
        let mut command = Command::new(program("millrace"));
        command.args(["-b", &cluster.bootstrap(), "agent", "-c", "agent.json"]).current_dir(dir.path());
        let mut agent = command.stdout(Stdio::null()).spawn()?;
        let measured = proc::wait_for("the last line", TIMEOUT, || {
            ensure!(agent.try_wait()?.is_none(), "the agent exited");
            if conn.list_offset(TOPIC, 0, LATEST)?.1 < lines as i64 {
                std::thread::sleep(Duration::from_millis(20));
                return Ok(None);
            }
            Ok(Some((start.elapsed(), proc::cpu_seconds(agent.id())?, proc::peak_rss_bytes(agent.id())?)))
        });
        let _ = (agent.kill(), agent.wait());
        let ((wall, cpu, peak), bytes) = (measured?, (lines * RECORD as u64) as f64);
        ensure!(conn.list_offset(TOPIC, 0, LATEST)?.1 == lines as i64, "lines were sent twice");
        self.add(&format!("{row}, MB/s"), variant, bytes / 1e6 / wall.as_secs_f64());
        self.add(&format!("{row}, agent CPU s per GB"), variant, cpu / (bytes / GB));
        self.add(&format!("{row}, agent peak resident MiB"), variant, peak as f64 / MIB);
        Ok(())
    }
}
