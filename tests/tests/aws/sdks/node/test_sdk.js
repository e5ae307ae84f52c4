// The JavaScript SDK with its default transport, which is HTTP/2. Each step goes to the next node.
"use strict";

const assert = require("node:assert/strict");
const sdk = require("@aws-sdk/client-kinesis");

const StreamName = "javascript";
const clients = process.env.AWS_ENDPOINTS.split(",").map((endpoint) => new sdk.Kinesis({ endpoint, maxAttempts: 1 }));
let turn = 0;
const next = () => clients[turn++ % clients.length];
const data = (number) => Uint8Array.from([0, 255, number]);

async function waitFor(what, condition) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out waiting for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

async function create() {
  assert.equal(clients[0].config.requestHandler.metadata.handlerProtocol, "h2");
  await next().createStream({ StreamName, ShardCount: 2 });
  await sdk.waitUntilStreamExists({ client: next(), minDelay: 1, maxWaitTime: 60 }, { StreamName });
  await assert.rejects(next().createStream({ StreamName, ShardCount: 1 }), sdk.ResourceInUseException);
  await assert.rejects(next().listShards({ StreamName: "absent" }), sdk.ResourceNotFoundException);
  const summary = (await next().describeStreamSummary({ StreamName })).StreamDescriptionSummary;
  assert.ok(Math.abs(summary.StreamCreationTimestamp - Date.now()) < 300_000);
  return summary.StreamARN;
}

async function putAndGet(StreamARN) {
  const Records = Array.from({ length: 100 }, (_, number) => ({ PartitionKey: "ключ", Data: data(number) }));
  const put = await next().putRecords({ StreamARN, Records });
  assert.equal(put.FailedRecordCount, 0);
  const { ShardId } = put.Records[0];
  let { ShardIterator } = await next().getShardIterator({ StreamName, ShardId, ShardIteratorType: "TRIM_HORIZON" });
  const read = [];
  await waitFor("the records", async () => {
    const page = await next().getRecords({ ShardIterator, Limit: 40 });
    ShardIterator = page.NextShardIterator;
    return read.push(...page.Records) >= Records.length;
  });
  assert.deepEqual(
    read.map((record) => [record.PartitionKey, [...record.Data], record.SequenceNumber]),
    put.Records.map((entry, number) => ["ключ", [...data(number)], entry.SequenceNumber]),
  );
  assert.ok(Math.abs(read[0].ApproximateArrivalTimestamp - Date.now()) < 300_000);
  // More than HTTP/2's initial window, in both directions.
  const large = new Uint8Array(1_000_000).fill(7);
  const { SequenceNumber } = await next().putRecord({ StreamName, PartitionKey: "ключ", Data: large });
  assert.deepEqual((await next().getRecords({ ShardIterator })).Records[0].Data, large);
  return { ShardId, SequenceNumber };
}

async function subscribe(StreamARN, { ShardId, SequenceNumber }) {
  const { ConsumerARN } = (await next().registerStreamConsumer({ StreamARN, ConsumerName: "reader" })).Consumer;
  const status = async () => (await next().describeStreamConsumer({ ConsumerARN })).ConsumerDescription.ConsumerStatus;
  await waitFor("the consumer", async () => (await status()) === "ACTIVE");
  const StartingPosition = { Type: "AFTER_SEQUENCE_NUMBER", SequenceNumber };
  const { EventStream } = await next().subscribeToShard({ ConsumerARN, ShardId, StartingPosition });
  await next().putRecord({ StreamName, PartitionKey: "ключ", Data: data(200) });
  const range = (await next().listShards({ StreamName })).Shards.find((shard) => shard.ShardId === ShardId).HashKeyRange;
  await next().splitShard({ StreamName, ShardToSplit: ShardId, NewStartingHashKey: `${BigInt(range.StartingHashKey) + 5n}` });
  const events = [];
  for await (const { SubscribeToShardEvent } of EventStream) {
    events.push(SubscribeToShardEvent);
  }
  assert.deepEqual(events.flatMap((event) => event.Records.map((record) => [...record.Data])), [[...data(200)]]);
  assert.deepEqual(events.at(-1).ChildShards.map((child) => child.ParentShards), [[ShardId], [ShardId]]);
}

async function main() {
  const arn = await create();
  await subscribe(arn, await putAndGet(arn));
  await next().deleteStream({ StreamName, EnforceConsumerDeletion: true });
  await sdk.waitUntilStreamNotExists({ client: next(), minDelay: 1, maxWaitTime: 60 }, { StreamName });
  clients.forEach((client) => client.destroy());
}

// An await that never ends would otherwise exit with 0.
process.exitCode = 1;
main().then(() => (process.exitCode = 0));
