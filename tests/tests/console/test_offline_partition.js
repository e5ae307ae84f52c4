// Three open nodes, of which one holds the only replica of a partition, dies and returns.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, aws, control, eventually, json, kcat, lines, millrace, open, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;
const leaders = (topic) => json(["topic", "describe", topic])[0].partitions.map((partition) => partition.leader);

async function setUp() {
  millrace(["topic", "create", "logs", "--partitions", "3"]);
  await aws("Kinesis.CreateStream", { StreamName: "clicks", ShardCount: 3 });
  for (const partition of ["0", "1", "2"]) kcat(["-P", "-t", "logs", "-p", partition], lines(70, (n) => `line ${n}`));
  const [lost, lostShard] = ["logs", "clicks"].map((topic) => leaders(topic).indexOf(3));
  const ui = await open(BASE);
  await control("kill", 3);
  await eventually(async () => {
    await ui.go("./");
    assert.match(await ui.page.locator("#totals").innerText(), /2 of 3/);
  });
  return { ui, lost, lostShard };
}

async function ratesAreUnknown({ ui, lostShard }) {
  await ui.go("topics?q=logs");
  const listed = (await ui.rows())[0][5];
  await ui.go("topic?name=logs");
  const total = await ui.page.locator(".stats .card", { hasText: "Records/s" }).locator("dd").innerText();
  await ui.go("stream?name=clicks");
  const shards = (await ui.rows()).map((row) => row[4]);
  assert.deepEqual([listed, total, shards], ["–", "–", ["0", "0", "0"].fill("–", lostShard, lostShard + 1)]);
}

async function listingsIncludeThePartitionWhenItReturns({ ui, lost }) {
  const paused = [];
  for (const query of ["q=line", "start=oldest", "start=time&at=1h"]) {
    await ui.go(`records?name=logs&${query}`);
    await ui.see(`Cannot read partition ${lost}`);
    paused.push(await ui.page.locator("#next").getAttribute("href"));
  }
  await ui.go("records?name=logs&start=live");
  const live = await ui.page.locator("#next").getAttribute("href");
  await control("start", 3);
  await eventually(async () => {
    await ui.go("records?name=logs");
    assert.match(await ui.page.locator("#scan").innerText(), /50 of 210/);
  });
  for (const url of paused) {
    await ui.go(url);
    await eventually(async () => {
      await ui.page.locator("#next:visible").evaluateAll((links) => links[0]?.click());
      assert.match(await ui.page.locator("#scan").innerText(), /to the end/);
    });
    assert.equal((await ui.rows()).filter((row) => row[1] === String(lost)).length, 70, url);
    await ui.see("210 of 210 offsets");
  }
  kcat(["-P", "-t", "logs", "-p", String(lost)], "after the return\n");
  await ui.go(live);
  assert.deepEqual((await ui.rows()).map((row) => row[4]), ["after the return"]);
}

run(setUp, [ratesAreUnknown, listingsIncludeThePartitionWhenItReturns]);
