//! Copies one backlog from Kafka to Millrace twice: with a link, and with MirrorMaker 2.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::load::PARTITIONS;
use super::scenarios::{Bench, Row, TOPIC};
use super::{GB, Meter, RECORD, Used, Variant};
use crate::harness::{Broker, Dir, connect_jars, proc, program};
use crate::raw::Conn;

/// Row names for the command line.
pub const ROWS: [Row; 1] = [("link", Bench::link)];

const BACKLOG_GB: f64 = 3.0;
const BATCH_BYTES: usize = 128 << 10;
const TIMEOUT: Duration = Duration::from_secs(900);
/// Polling costs the target CPU.
const POLL: Duration = Duration::from_millis(20);
/// MirrorMaker is measured after this share of the backlog, which leaves out its start and most JIT compilation.
const WARM_UP_SHARE: f64 = 0.25;
/// MirrorMaker at its cheapest: at least once, with large batches, and without heartbeats or checkpoints.
const MIRROR_MAKER: &str = "clusters = kafka, millrace
kafka->millrace.enabled = true
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
offset-syncs.topic.location = target
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
tasks.max = 2
millrace.producer.batch.size = 524288
millrace.producer.linger.ms = 20
kafka.consumer.max.poll.records = 5000
kafka.consumer.receive.buffer.bytes = -1
replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
";

/// The measured part of a copy.
struct Copied {
    records: i64,
    used: Used,
}

impl Copied {
    fn gigabytes(&self) -> f64 {
        self.records as f64 * RECORD as f64 / GB
    }

    fn mb_per_second(&self) -> f64 {
        self.gigabytes() * 1e3 / self.used.wall
    }

    fn cpu_per_gb(&self) -> f64 {
        self.used.cpu / self.gigabytes()
    }
}

impl Bench {
    /// The variant is the target. The source is always Kafka, and its CPU is not counted.
    fn link(&mut self, variant: Variant) -> Result<()> {
        if !matches!(variant, Variant::Millrace | Variant::MillraceOs) {
            return Ok(());
        }
        let source = self.start_with_topic(Variant::Kafka)?;
        self.produce(&source, BATCH_BYTES, BACKLOG_GB)?;
        let backlog = stored_records(&mut Conn::open(source.port())?)?;

        // The source shares the target's disk here, so each copy starts with the backlog in the page cache.
        self.read_all(&source)?;
        let link = copy_with_link(&source, &self.start_target(variant)?, backlog)?;
        self.read_all(&source)?;
        let mirror = copy_with_mirror_maker(&source, &self.start_target(variant)?, backlog)?;

        self.add("copy from Kafka with a link, MB/s", variant, link.mb_per_second());
        self.add("copy from Kafka with MirrorMaker 2, MB/s", variant, mirror.mb_per_second());
        self.add("rate of a link / MirrorMaker 2", variant, link.mb_per_second() / mirror.mb_per_second());
        self.add("link, target's CPU s/GB", variant, link.cpu_per_gb());
        self.add("MirrorMaker 2, its and the target's CPU s/GB", variant, mirror.cpu_per_gb());
        self.add("CPU of a link / MirrorMaker 2", variant, link.cpu_per_gb() / mirror.cpu_per_gb());
        source.kill9()
    }

    /// Also writes Kafka's dirty pages, which would compete with the copy for the disk.
    fn start_target(&self, variant: Variant) -> Result<Broker> {
        Command::new("sync").status()?;
        Broker::start(&self.options.spec(variant)?)
    }
}

/// Measures from before `link create`, so the link's start counts.
fn copy_with_link(source: &Broker, target: &Broker, backlog: i64) -> Result<Copied> {
    let meter = Meter::start(target)?;
    let mut create = Command::new(program("millrace"));
    create.args(["-b", &target.addr(), "link", "create", "bench", "--source", &source.addr()]);
    let created = create.output()?;
    ensure!(created.status.success(), "link create: {}", String::from_utf8_lossy(&created.stderr));

    let records = wait_for_records(target, backlog)?;
    Ok(Copied { records, used: meter.stop()? })
}

fn copy_with_mirror_maker(source: &Broker, target: &Broker, backlog: i64) -> Result<Copied> {
    let dir = Dir::temp()?;
    let mirror_maker = MirrorMaker::start(source, target, &dir)?;
    let measure = || {
        let warm_up = wait_for_records(target, (backlog as f64 * WARM_UP_SHARE) as i64)?;
        ensure!(warm_up < backlog, "the backlog is too small to measure");

        let meter = Meter::of(vec![target.pid(), mirror_maker.0.id()])?;
        let records = wait_for_records(target, backlog)? - warm_up;
        Ok(Copied { records, used: meter.stop()? })
    };
    measure().map_err(|error| error.context(fs::read_to_string(dir.path().join("log")).unwrap_or_default()))
}

/// Waits until the target has at least `count` records, and returns how many it has.
fn wait_for_records(target: &Broker, count: i64) -> Result<i64> {
    let mut conn = Conn::open(target.port())?;
    proc::wait_for("the copy", TIMEOUT, || {
        std::thread::sleep(POLL);
        Ok(Some(stored_records(&mut conn)?).filter(|stored| *stored >= count))
    })
}

/// A partition that does not exist yet counts as empty.
fn stored_records(conn: &mut Conn) -> Result<i64> {
    (0..PARTITIONS).map(|partition| Ok(conn.list_offset(TOPIC, partition, -1)?.1.max(0))).sum()
}

/// Killed on drop.
struct MirrorMaker(Child);

impl MirrorMaker {
    fn start(source: &Broker, target: &Broker, dir: &Dir) -> Result<MirrorMaker> {
        let properties = dir.path().join("mm2.properties");
        let servers =
            format!("kafka.bootstrap.servers = {}\nmillrace.bootstrap.servers = {}\n", source.addr(), target.addr());
        fs::write(&properties, format!("{MIRROR_MAKER}{servers}"))?;
        let log = File::create(dir.path().join("log"))?;

        // The heap and the collector are those of `connect-mirror-maker.sh`.
        let mut java = Command::new("java");
        java.args(["-Xms256m", "-Xmx2g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-Dlog4j2.level=WARN"]);
        java.arg("-cp").arg(connect_jars()?.join("*"));
        java.arg("org.apache.kafka.connect.mirror.MirrorMaker").arg(properties).args(["--clusters", "millrace"]);
        Ok(MirrorMaker(java.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?))
    }
}

impl Drop for MirrorMaker {
    fn drop(&mut self) {
        // An error means that it has already exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
