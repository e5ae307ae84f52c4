//! Message formats 0 and 1, which Kafka stores for topics with an old `message.format.version`.

use std::fs;
use std::ops::Range;

use anyhow::{Result, ensure};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::Dir;
use millrace_tests::raw::FetchPart;

use super::admin::{alter_setting, delete_records};
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release};
use crate::link_kafka::reader::{Isolation, kcat, numbers, read};

on_releases!(every_codec_is_converted: v3_9 = V3_9ZooKeeper, v2_8 = V2_8);
on_releases!(gaps_and_mixed_formats_are_converted: v3_9 = V3_9ZooKeeper, v2_8 = V2_8);

const FORMAT: &str = "message.format.version";
/// The values of [`FORMAT`], by magic byte.
const VERSIONS: [&str; 3] = ["0.9.0", "0.10.2", "2.8"];
/// By the codec's number in the attributes.
const CODECS: [&str; 4] = ["none", "gzip", "snappy", "lz4"];
const MAGIC_AT: usize = 16;
/// In formats 0 and 1.
const ATTRIBUTES_AT: usize = 17;

/// Whether the next number has the same key.
fn is_replaced(number: i64) -> bool {
    number % 5 == 1
}

/// Leading zeros make the values worth compressing.
fn write(kafka: &Cluster, topic: &str, codec: &str, numbers: Range<i64>) -> Result<()> {
    let dir = Dir::temp()?;
    let file = dir.path().join("lines");
    fs::write(&file, String::from_iter(numbers.map(|n| format!("{}:{n:0200}\n", n + i64::from(is_replaced(n))))))?;

    let mut kcat = kcat(kafka, topic);
    kcat.args(["-P", "-p", "0", "-K:", "-z", codec, "-X", "batch.num.messages=25", "-l"]).arg(file);
    let output = kcat.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// The bytes that Kafka stores from `offset` on.
fn stored(kafka: &Cluster, topic: &str, offset: i64) -> Result<Vec<u8>> {
    let fetched = kafka.connect(1)?.fetch(&FetchPart { topic, partition: 0, offset, max_bytes: 1 << 20 }, 0)?;
    ensure!(fetched.error == 0, "fetch: error {}", fetched.error);
    Ok(fetched.records)
}

fn every_codec_is_converted(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    let mut topics = Vec::new();
    for (magic, timestamps) in [(0, "CreateTime"), (1, "CreateTime"), (1, "LogAppendTime")] {
        for (codec_bits, codec) in (0..).zip(CODECS) {
            let topic = format!("format-{magic}-{codec}-{timestamps}");
            let settings = [(FORMAT, VERSIONS[usize::from(magic)]), ("message.timestamp.type", timestamps)];
            clusters.kafka.create_topic(&topic, 1, 1, &settings)?;
            write(&clusters.kafka, &topic, codec, 0..100)?;

            let bytes = stored(&clusters.kafka, &topic, 0)?;
            assert_eq!((bytes[MAGIC_AT], bytes[ATTRIBUTES_AT] & 7), (magic, codec_bits), "{topic}");
            delete_records(&clusters.kafka, &topic, 0, 7)?;
            topics.push(topic);
        }
    }

    let link = clusters.link(&[])?;
    for topic in &topics {
        assert_eq!(numbers(&clusters.wait_for_copy(topic)?), Vec::from_iter(7..100), "{topic}");
    }
    link.run(&["verify"])?;

    // A restarted leader compares its last batch, which it has converted, with the source's.
    clusters.millrace.kill9(1)?;
    clusters.millrace.start_node(1)?;
    for topic in &topics {
        write(&clusters.kafka, topic, "gzip", 100..110)?;
        assert_eq!(numbers(&clusters.wait_for_copy(topic)?), Vec::from_iter(7..110), "{topic}");
    }
    link.promote()?;
    clusters.finish()
}

/// A compacted topic that was upgraded twice. Its compressed messages have gaps in their inner offsets.
fn gaps_and_mixed_formats_are_converted(release: Release) -> Result<()> {
    let mut clusters = Clusters::start(release, 1)?;
    let settings = [(FORMAT, VERSIONS[0]), ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")];
    clusters.kafka.create_topic("t", 1, 1, &settings)?;

    // A change of the format applies some time after the response.
    let mut end = 0;
    for (magic, version) in (0..).zip(VERSIONS) {
        alter_setting(&clusters.kafka, "t", FORMAT, Some(version))?;
        clusters.kafka.wait("the new format", TIMEOUT, |kafka| {
            let round = end..end + 25;
            write(kafka, "t", "gzip", round.clone())?;
            end = round.end;
            Ok((stored(kafka, "t", round.start)?[MAGIC_AT] == magic).then_some(()))
        })?;
    }

    // Later records roll the segment. They have keys of their own, so the cleaner removes nothing after this.
    alter_setting(&clusters.kafka, "t", "segment.ms", Some("1"))?;
    let expected = Vec::from_iter((0..end).filter(|n| !is_replaced(*n)));
    clusters.kafka.wait("compaction", TIMEOUT, |kafka| {
        write(kafka, "t", "none", end..end + 1)?;
        end += 5;
        Ok(numbers(&read(kafka, "t", Isolation::Uncommitted)?).starts_with(&expected).then_some(()))
    })?;

    let link = clusters.link(&[])?;
    let copied = clusters.wait_for_copy("t")?;
    assert_eq!(Vec::from_iter(copied.iter().take(expected.len()).map(|record| record.offset)), expected);
    link.run(&["verify"])?;
    clusters.finish()
}
