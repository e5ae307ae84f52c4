//! The memory that Kinesis readers take.

use std::io::Write;

use anyhow::{Context, Result};
use millrace_tests::harness::proc;
use millrace_tests::raw::kinesis::Kinesis;
use millrace_tests::raw::{Batch, Codec, ProducePart, push_keyed_record};
use serde_json::{Value, json};

use super::fixture::Aws;

const SHARD: &str = "shardId-000000000000";

fn start() -> Result<(Aws, Kinesis)> {
    let aws = Aws::start(1, |plan, _| Ok(plan.set("memory.limit", "67108864")))?;
    let client = Kinesis::new(aws.ports[0].0)?;
    client.call("CreateStream", &json!({"StreamName": "s", "ShardCount": 1}))?;
    Ok((aws, client))
}

/// Appends one compressed batch, whose records have these sizes, and their indexes as keys.
fn produce(aws: &Aws, sizes: &[usize]) -> Result<()> {
    let mut encoder = lz4::EncoderBuilder::new().block_mode(lz4::BlockMode::Independent).build(Vec::new())?;
    for (index, size) in (0..).zip(sizes) {
        let mut record = Vec::new();
        push_keyed_record(&mut record, index, Some(index.to_string().as_bytes()), &vec![0; *size]);
        encoder.write_all(&record)?;
    }
    let (payload, finished) = encoder.finish();
    finished?;
    let empty = Batch::of_values([], std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64);
    let batch = Batch { attributes: Codec::Lz4 as i16, count: sizes.len() as i32, payload, ..empty }.encode();
    let part = ProducePart { topic: "s", partition: 0, batch: &batch };
    assert_eq!(aws.cluster.connect_long_timeout(1)?.produce(&part, -1)?.error, 0);
    Ok(())
}

fn keys(response: &Value) -> impl Iterator<Item = usize> {
    let records = response["Records"].as_array().into_iter().flatten();
    records.map(|record| record["PartitionKey"].as_str().unwrap().parse().unwrap())
}

/// Calls GetRecords from the start of the shard, and returns the keys of each response.
fn reader(client: &Kinesis) -> Result<impl FnMut() -> Result<Vec<usize>>> {
    let input = json!({"StreamName": "s", "ShardId": SHARD, "ShardIteratorType": "TRIM_HORIZON"});
    let mut iterator = client.call("GetShardIterator", &input)?["ShardIterator"].take();
    Ok(move || {
        let mut response = client.call("GetRecords", &json!({"ShardIterator": iterator}))?;
        iterator = response["NextShardIterator"].take();
        Ok(keys(&response).collect())
    })
}

#[test]
fn a_batch_that_expands_is_read_in_pages() -> Result<()> {
    let (aws, client) = start()?;
    produce(&aws, &[1_000_000; 200])?;
    let pid = aws.cluster.pids()[0];
    let (before, mut next) = (proc::peak_rss_bytes(pid)?, reader(&client)?);
    let read = [next()?, next()?].concat();
    assert!(read.len() > 10 && read.iter().copied().eq(0..read.len()), "{read:?}");
    let growth = proc::peak_rss_bytes(pid)? - before;
    assert!(growth < 120_000_000, "reading from a batch of 200 MB took {growth} bytes");
    Ok(())
}

#[test]
fn a_record_that_expands_beyond_the_limit_is_an_error_after_the_earlier_ones() -> Result<()> {
    let (aws, client) = start()?;
    produce(&aws, &[10, 10])?;
    produce(&aws, &[33 << 20])?;
    let mut next = reader(&client)?;
    assert_eq!(next()?, [0, 1]);
    let error = next().err().context("no error")?;
    assert!(error.to_string().contains("offset 2 expands to more than"), "{error}");
    Ok(())
}

/// The first subscriber stops reading, and its event takes all of the memory for events.
#[test]
fn subscribers_get_small_events_while_there_is_no_memory() -> Result<()> {
    const RECORDS: usize = 3000;
    let (aws, client) = start()?;
    produce(&aws, &[10_000; RECORDS])?;
    let mut stream = client.call("DescribeStreamSummary", &json!({"StreamName": "s"}))?;
    let stream = stream["StreamDescriptionSummary"]["StreamARN"].take();
    let subscription = |name: &str| {
        let consumer = client.call("RegisterStreamConsumer", &json!({"StreamARN": stream, "ConsumerName": name}))?;
        let (arn, position) = (&consumer["Consumer"]["ConsumerARN"], json!({"Type": "TRIM_HORIZON"}));
        anyhow::Ok(json!({"ConsumerARN": arn, "ShardId": SHARD, "StartingPosition": position}))
    };
    let (stalled, live, port) = (subscription("stalled")?, subscription("live")?, aws.ports[0].0);
    // It stops within its first event, which is larger than the socket buffers.
    let _stalled = Kinesis::new(port)?.subscribe_and_stall(&stalled, 4096)?;
    let (mut read, mut small_events) = (Vec::new(), 0);
    client.subscribe(&live, |event| {
        small_events += usize::from((1..5).contains(&keys(&event).count()));
        read.extend(keys(&event));
        small_events < 10 && read.len() < RECORDS
    })?;
    assert_eq!((small_events, &read), (10, &Vec::from_iter(0..read.len())));
    Ok(())
}
