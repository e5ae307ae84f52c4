// Searching, exporting and deleting records, and producing to a Kinesis stream, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, aws, eventually, json, kcat, lines, millrace, open, request, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;
const produce = (topic, records) => millrace(["produce", topic, "--format", "json"], lines(records.length, (n) => JSON.stringify(records[n])));
const parseLines = (text) => text.split("\n").filter(Boolean).map((line) => JSON.parse(line));
const offsets = (topic) => kcat(["-C", "-t", topic, "-e", "-f", "%o\n"]).toString().split("\n").filter(Boolean).map(Number);

async function searchFindsWhatThePageShows(ui) {
  millrace(["topic", "create", "orders"]);
  produce("orders", [
    { value: String.raw`{"status":"PAID","to":{"city":"Z\u00fcrich"}}` },
    { key: "PAID", value: '{"status": "OPEN", "note": "from Zürich"}' },
  ]);
  await ui.go("records?name=orders&start=oldest");
  for (const [q, field, ignore_case, expected] of [
    ["Zürich", "", false, ["0", "1"]], ['"status": "PAID"', "", false, ["0"]], ['"status":"OPEN"', "", false, ["1"]],
    ["zÜrich", "", false, []], ["zÜrich", "value.to.city", true, ["0"]], ["PAID", "key", false, ["1"]], ["", "value.note", false, ["1"]],
  ]) {
    await ui.fill({ q, field, ignore_case }, ".toolbar");
    await ui.follow("button", "Show");
    await ui.see("Searched 2 of 2");
    assert.deepEqual((await ui.rows()).map((row) => row[2]), expected, `${q} in ${field}`);
  }
  await ui.fill({ field: "status" }, ".toolbar");
  await ui.follow("button", "Show");
  await ui.see("a part such as value.customer.city");
}

async function headersCanBeNull(ui) {
  await ui.dialog("Produce record", { value: "x", headers: "absent\nblank=" });
  await ui.confirm("Produce");
  assert.equal(kcat(["-C", "-t", "orders", "-o", "2", "-c", "1", "-f", "%h"]).toString(), "absent=NULL,blank=");
  await ui.go("record?name=orders&offset=2");
  assert.deepEqual(await ui.page.locator(".headers dd i").allInnerTexts(), ["null", "empty"]);
}

async function exportsAreExactAndInert(ui) {
  millrace(["topic", "create", "mixed", "copy", "--config", "retention.ms=-1"]);
  const headers = [{ name: "h", value: "a;=b" }, { name: "n", value: null }];
  const records = [{ key: { base64: "/wA=" }, value: "=1+2", headers }, { key: "-5", value: null }, { value: 'a "b",\nü' }];
  produce("mixed", records.map((record) => ({ ...record, timestamp: 1700000000000 })));
  await ui.go("records?name=mixed&start=oldest");
  const file = await ui.download("JSON lines");
  assert.equal(file.name, "mixed.jsonl");
  millrace(["produce", "copy", "--format", "json"], file.text);
  const stored = (topic) => kcat(["-C", "-t", topic, "-e", "-f", "%T %K %k %S %s %h\n"]);
  assert.deepEqual(stored("copy"), stored("mixed"));

  assert.deepEqual((await ui.download("CSV")).text.split("\r\n"), [
    "partition,offset,time,key,key_encoding,value,value_encoding,headers",
    String.raw`0,0,2023-11-14T22:13:20Z,0xff00,hex,0x3d312b32,hex,"[{""name"":""h"",""value"":""a\u003b=b""},{""name"":""n"",""value"":null}]"`,
    '0,1,2023-11-14T22:13:20Z,"-5",text,,null,"[]"',
    '0,2,2023-11-14T22:13:20Z,,null,"a ""b"",\nü",text,"[]"',
    "",
  ]);
}

async function exportsFollowTheSearchAndAreBounded(ui) {
  millrace(["topic", "create", "logs", "large", "--partitions", "2"]);
  for (const partition of ["0", "1"]) kcat(["-P", "-t", "logs", "-p", partition], lines(5100, (n) => (n % 50 ? `hay ${n}` : `needle ${n}`)));
  await ui.go("records?name=logs&q=needle");
  const matches = await ui.download("JSON lines");
  assert.deepEqual([matches.name, parseLines(matches.text).filter((one) => one.value.startsWith("needle")).length], ["logs.jsonl", 204]);

  await ui.go("records?name=logs");
  const newest = await ui.download("JSON lines");
  const found = parseLines(newest.text);
  assert.deepEqual([newest.name, new Set(found.map((one) => `${one.partition}:${one.offset}`)).size], ["logs-partial.jsonl", 10_000]);
  assert.deepEqual(found.map((one) => one.timestamp), found.map((one) => one.timestamp).sort((a, b) => b - a));

  kcat(["-P", "-t", "large"], lines(20, () => "x".repeat(900_000)));
  const large = await request(`${BASE}export-records?name=large&export=jsonl`);
  assert.match(large.headers["content-disposition"], /large-partial/);
  assert.equal(parseLines(large.text).length, 18, "as many as fit in 16 MiB");
}

async function tablesAreExportedWhole(ui) {
  millrace(["topic", "create", "wide", "--partitions", "120"]);
  await ui.go("topic?name=wide&sort=-partition");
  assert.deepEqual(parseLines((await ui.download("JSON lines")).text).map((row) => row.partition), Array.from({ length: 120 }, (_, n) => 119 - n));
  for (const group of ["=cmd()", "other"]) millrace(["group", "reset-offsets", group, "--topic", "orders", "--to-earliest", "--yes"]);
  await ui.go("groups?q=cmd");
  assert.match((await ui.download("CSV")).text, /^name,.*\r\n"'=cmd\(\)",.*\r\n$/);
}

async function deletingRecordsAppliesThePreview(ui) {
  millrace(["topic", "create", "events"]);
  kcat(["-P", "-t", "events"], lines(10, (n) => `event ${n}`));
  for (const [group, offset] of [["slow", "2"], ["fast", "6"]]) millrace(["group", "reset-offsets", group, "--topic", "events", "--to-offset", offset, "--yes"]);
  await ui.go("topic?name=events");
  await ui.dialog("Delete records", { before: "offset", at: "6" });
  await ui.confirm("Preview");
  assert.deepEqual(await ui.rows("#cuts"), [["0", "0", "6", "10", "deletes 6"]]);
  assert.deepEqual(await ui.rows("#readers"), [["slow", "classic", "4"]]);
  await ui.shot("delete-records");

  await ui.go("delete-records?name=events&before=end");
  await ui.see("deletes all 10");
  kcat(["-P", "-t", "events"], "after the preview\n");
  await ui.fill({ confirm: "event" }, "main form");
  await ui.page.getByRole("button", { name: "Delete the records" }).click();
  await ui.see("does not match");
  assert.equal(offsets("events").length, 11);
  await ui.fill({ confirm: "events" }, "main form");
  await ui.follow("button", "Delete the records");
  assert.deepEqual(offsets("events"), [10]);
  await ui.go("delete-records?name=events&before=time&at=1h");
  await ui.see("Nothing to delete");
}

async function specialTopicsWarnOrRefuse(ui) {
  for (const [topic, policy, text] of [["table", "compact", "does not include delete"], ["window", "compact,delete", "without a tombstone"]]) {
    millrace(["topic", "create", topic, "--config", `cleanup.policy=${policy}`]);
    kcat(["-P", "-t", topic, "-k", "key"], "value\n");
    await ui.go(`delete-records?name=${topic}&before=end`);
    await ui.see(text);
  }
  assert.equal(await ui.go("delete-records?name=__consumer_offsets&before=end"), 409);
  const post = (body) => request(`${BASE}delete-records`, { method: "POST", headers: { origin: ORIGINS[0] } }, body);
  assert.match((await post("name=__consumer_offsets&confirm=__consumer_offsets&offset=0:1")).text, /is an internal topic/);
  assert.equal((await post("name=window&confirm=window&offset=0:-1")).status, 400);
}

/** PutRecord is the reference: each key is written three times, and all must be in one shard. */
async function recordsGoToTheShardOfTheirKey(ui) {
  const StreamName = "clicks";
  const shard = (id) => `shardId-00000000000${id}`;
  const isActive = async () => assert.equal((await aws("Kinesis.DescribeStreamSummary", { StreamName })).StreamDescriptionSummary.StreamStatus, "ACTIVE");
  await aws("Kinesis.CreateStream", { StreamName, ShardCount: 3 });
  await aws("Kinesis.SplitShard", { StreamName, ShardToSplit: shard(2), NewStartingHashKey: String(7n << 125n) });
  await eventually(isActive);
  await aws("Kinesis.MergeShards", { StreamName, ShardToMerge: shard(0), AdjacentShardToMerge: shard(1) });
  await eventually(isActive);

  const keys = Array.from({ length: 16 }, (_, n) => `usér-${n}`);
  const expected = {};
  for (const key of keys) {
    const { ShardId } = await aws("Kinesis.PutRecord", { StreamName, PartitionKey: key, Data: btoa("api") });
    (expected[ShardId] ??= []).push(...["api", "console", "command"].map((source) => `${key} ${source}`));
    const response = await ui.page.request.post("produce", { form: { name: StreamName, key, value: "console" }, headers: { origin: ORIGINS[0] } });
    assert.equal(response.status(), 200, key);
  }
  millrace(["produce", StreamName, "-K", ":"], lines(keys.length, (n) => `${keys[n]}:command`));
  assert.deepEqual(Object.keys(expected).sort(), [3, 4, 5].map(shard));
  for (const [ShardId, records] of Object.entries(expected)) {
    const { ShardIterator } = await aws("Kinesis.GetShardIterator", { StreamName, ShardId, ShardIteratorType: "TRIM_HORIZON" });
    const { Records } = await aws("Kinesis.GetRecords", { ShardIterator });
    assert.deepEqual(Records.map((one) => `${one.PartitionKey} ${atob(one.Data)}`).sort(), records.sort(), ShardId);
  }

  // The merge has closed a partition, which would refuse a record.
  for (let n = 0; n < 12; n++) {
    assert.equal((await request(`${BASE}produce`, { method: "POST", headers: { origin: ORIGINS[0] } }, "name=clicks&value=keyless")).status, 303);
  }
  await ui.go("delete-records?name=clicks&before=end");
  await ui.see("This topic is a Kinesis stream");
  assert.equal(json(["topic", "list"]).find((topic) => topic.name === StreamName).records, 60);
}

run(() => open(BASE), [
  searchFindsWhatThePageShows, headersCanBeNull, exportsAreExactAndInert, exportsFollowTheSearchAndAreBounded,
  tablesAreExportedWhole, deletingRecordsAppliesThePreview, specialTopicsWarnOrRefuse, recordsGoToTheShardOfTheirKey,
]);
