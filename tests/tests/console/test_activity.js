// Groups, transactions, Kinesis, Firehose and the plots, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { BROKERS, MARKUP, ORIGINS, aws, background, eventually, json, kcat, lines, millrace, open, run } = require("./support");

const committed = (group) => json(["group", "describe", group])[0].offsets.map((one) => one.committed);
const stat = (ui, label) => ui.page.locator(".stats .card").filter({ has: ui.page.getByText(label, { exact: true }) }).locator("dd").innerText();

async function lagInRecordsAndTime(ui) {
  millrace(["topic", "create", "orders"]);
  const start = Date.now() - 600_000;
  for (let n = 0; n < 5; n++) {
    millrace(["produce", "orders", "--format", "json"], JSON.stringify({ value: `order ${n}`, timestamp: start + n * 60_000 }));
  }
  for (const [group, offset] of [["billing", "1"], [`../${MARKUP}`, "4"]]) {
    millrace(["group", "reset-offsets", group, "--topic", "orders", "--to-offset", offset, "--yes"]);
  }
  await ui.go("topic-consumers?name=orders");
  assert.deepEqual((await ui.rows()).map((row) => [row[0], row[3]]), [["billing", "4"], [`../${MARKUP}`, "1"]]);
  await ui.follow("link", "billing");
  assert.deepEqual([await stat(ui, "Lag in records"), await stat(ui, "Lag in time")], ["4", "9 min"]);
  await ui.go("topics");
  assert.deepEqual((await ui.rows())[0].slice(-2), ["2", "5"]);
}

async function resetAppliesThePreview(ui) {
  await ui.go("group?name=billing");
  await ui.dialog("Reset offsets", { to: "latest" });
  await ui.confirm("Preview");
  await ui.see("skips 4");
  await ui.shot("reset-offsets");
  assert.deepEqual(committed("billing"), [1]);
  kcat(["-P", "-t", "orders"], "after the preview\n");
  await ui.follow("button", "Apply the reset");
  assert.deepEqual(committed("billing"), [5]);
  for (const [query, offset] of [["earliest", "0"], ["shift&value=-2", "3"], ["offset&value=99", "6"], ["time&value=1h", "0"]]) {
    await ui.go(`reset-offsets?name=billing&to=${query}`);
    assert.equal((await ui.rows())[0][3], offset, query);
  }
}

async function groupsWithMembersAreProtected(ui) {
  background("kcat", ["-b", BROKERS, "-G", "shipping", "-X", `client.id=${MARKUP}`, "-X", "auto.offset.reset=earliest", "orders"]);
  await eventually(async () => {
    await ui.go("group?name=shipping");
    assert.equal((await ui.rows())[0][2], MARKUP);
  });
  await ui.shot("group");
  await ui.dialog("Delete group");
  await ui.refused("Delete", "Stop its members first");
  assert.equal(await ui.go("reset-offsets?name=shipping&to=earliest"), 409);
  await ui.go("groups");
  await ui.follow("link", `../${MARKUP}`);
  await ui.dialog("Delete group");
  await ui.confirm("Delete");
  assert.deepEqual((await ui.rows()).map((row) => row[0]), ["billing", "shipping"]);
}

async function openTransactionsAreListedButNotRead(ui) {
  millrace(["topic", "create", "payments"]);
  const producer = background("kcat", ["-b", BROKERS, "-P", "-t", "payments", "-X", "transactional.id=checkout"]);
  producer.stdin.write(lines(1000, (n) => `payment ${n}`));
  await ui.go("transactions");
  await ui.see("payments-0");
  await ui.shot("transactions");
  await ui.go("records?name=payments");
  await ui.see("No records");
  producer.stdin.end();
  await eventually(async () => {
    await ui.go("records?name=payments");
    assert.equal((await ui.rows())[0][4], "payment 999");
  });
}

async function aTransactionIsAborted(ui) {
  const producer = background("kcat", ["-b", BROKERS, "-P", "-t", "payments", "-X", `transactional.id=${MARKUP}`]);
  producer.stdin.write(lines(1000, (n) => `refund ${n}`));
  await eventually(async () => {
    await ui.go("transactions");
    assert.deepEqual((await ui.rows())[0].slice(0, 3), [MARKUP, "Ongoing", "payments-0"]);
  });
  await ui.dialog("Abort");
  await ui.confirm("Abort the transaction");
  await ui.see("The transaction was aborted.");
  await ui.see("No open transactions");
  await ui.go("records?name=payments");
  assert.equal((await ui.rows())[0][4], "payment 999");
}

async function theShardMapShowsTheHotShard(ui) {
  await aws("Kinesis.CreateStream", { StreamName: "clicks", ShardCount: 4 });
  await aws("Kinesis.SplitShard", { StreamName: "clicks", ShardToSplit: "shardId-000000000003", NewStartingHashKey: String(7n << 125n) });
  const record = (n) => ({ Data: btoa(`click ${n}`), PartitionKey: `user-${n}`, ...(n % 2 && { ExplicitHashKey: String(3n << 125n) }) });
  await aws("Kinesis.PutRecords", { StreamName: "clicks", Records: Array.from({ length: 500 }, (_, n) => record(n)) });
  await ui.go("streams");
  await ui.shot("streams");
  await ui.follow("link", "clicks");
  assert.deepEqual([await stat(ui, "Open shards"), await stat(ui, "Records, last 15 min")], ["5", "500"]);
  assert.match(await ui.page.locator(".shards .hot title").textContent(), /^shardId-000000000001:/);
  await ui.shot("stream");
}

async function deliveryStateShowsFailuresButNoSecrets(ui) {
  const endpoint = http.createServer((_, response) => response.writeHead(200).end()).listen(0, "127.0.0.1");
  await once(endpoint, "listening");
  const RoleARN = "arn:aws:iam::000000000000:role/firehose";
  const bucket = (name) => ({ RoleARN, BucketARN: `arn:aws:s3:::${name}`, BufferingHints: { IntervalInSeconds: 0, SizeInMBs: 1 } });
  await aws("Firehose.CreateDeliveryStream", { DeliveryStreamName: "archive", ExtendedS3DestinationConfiguration: bucket("archive") });
  await aws("Firehose.CreateDeliveryStream", {
    DeliveryStreamName: "webhook",
    HttpEndpointDestinationConfiguration: {
      EndpointConfiguration: { Url: `http://127.0.0.1:${endpoint.address().port}/`, AccessKey: "secret-key" },
      BufferingHints: { IntervalInSeconds: 0, SizeInMBs: 1 },
      S3Configuration: bucket("errors"),
    },
  });
  for (const name of ["archive", "webhook"]) await aws("Firehose.PutRecord", { DeliveryStreamName: name, Record: { Data: btoa("x") } });
  await ui.go("delivery-streams");
  await ui.row("archive").getByText("up to date").waitFor();
  await ui.row("webhook").getByText("failing").waitFor();
  assert.equal((await ui.rows())[1][4], "1");
  assert.ok(!(await ui.page.content()).includes("secret-key"));
  await ui.shot("delivery-streams");
}

async function plotsFollowTheLoad(ui) {
  await ui.go("./");
  await ui.see("is a hot shard", "#health");
  const latest = (title) => ui.page.locator("figure", { hasText: title }).locator(".series b").first().innerText();
  await eventually(async () => {
    kcat(["-P", "-t", "orders"], lines(200, (n) => `order ${n}`));
    for (const title of ["Records per second", "all topics", "Bytes per second", "Produce latency", "Consumer lag", "Stored data", "Free disk"]) {
      assert.ok(parseFloat(await latest(title)) > 0, title);
    }
  });
  await ui.shot("overview");
  await ui.go("topics");
  assert.ok(parseFloat((await ui.rows()).find((row) => row[0] === "orders")[5]) > 0);
  await ui.shot("topics");
}

run(() => open(`${ORIGINS[0]}/console/`), [
  lagInRecordsAndTime, resetAppliesThePreview, groupsWithMembersAreProtected, openTransactionsAreListedButNotRead,
  aTransactionIsAborted, theShardMapShowsTheHotShard, deliveryStateShowsFailuresButNoSecrets, plotsFollowTheLoad,
]);
