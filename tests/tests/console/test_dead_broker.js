// Three open nodes that die one after another.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, control, eventually, json, kcat, millrace, open, run } = require("./support");

async function aHealthyCluster(ui) {
  millrace(["topic", "create", "orders", "--partitions", "3"]);
  await ui.go("./");
  await ui.see("Checked", "#health");
  assert.doesNotMatch(await ui.page.locator("#health").innerText(), /is down|Skipped/);
  await ui.see("3 of 3");
  assert.deepEqual((await ui.rows("#nodes section:nth-child(2)")).map((row) => row[1]).sort(), ["leader", "voter", "voter"]);
  millrace(["topic", "create", "single", "--partitions", "3", "--replication-factor", "1", "--config", "min.insync.replicas=1"]);
  for (const partition of ["0", "1", "2"]) kcat(["-P", "-t", "single", "-p", partition], `record ${partition}\n`);
}

async function aDeadBroker(ui) {
  const lost = json(["topic", "describe", "single"])[0].partitions.findIndex((partition) => partition.leader === 3);
  await control("kill", 3);
  await eventually(async () => {
    await ui.go("./");
    assert.match(await ui.page.locator("#totals").innerText(), /2 of 3/);
  });
  await ui.see("broker 3 is down", "#health");
  await ui.see("Start broker 3", "#health");
  await ui.see("fenced", "#nodes");
  await ui.shot("dead-broker");
  await ui.go("topics");
  await ui.see("1 offline");
  await ui.see("3 under-replicated");
  await ui.go("topic?name=orders");
  await ui.see("3 out of sync");
  await ui.go("records?name=single");
  await ui.see(`Cannot read partition ${lost}`);
  assert.equal((await ui.rows()).length, 2);
  await ui.see("Read 2 of 2 offsets.");
  await ui.shot("dead-broker-records");
  await ui.go(`records?name=single&start=live&partition=${lost}`);
  await ui.page.waitForResponse(/cursor=/);
  assert.equal(await ui.go("groups"), 200);
}

async function aRunningOperation(ui) {
  millrace(["rebalance", "apply", "single", "--replication-factor", "2", "--paused"]);
  await ui.go("./");
  await ui.see("rebalance", "#nodes .wide table");
}

async function aLostQuorumAndThenTheConsolesOwnBroker(first) {
  const leader = Number((await first.rows("#nodes section:nth-child(2)")).find((row) => row[1] === "leader")[0]);
  const survivor = 3 - leader;
  await control("kill", leader);
  const ui = await open(`${ORIGINS[survivor - 1]}/console/`);
  await ui.go("./");
  await ui.see("There is no active controller", "#nodes");
  await ui.see("A majority of the controllers must be running", "#health");
  assert.doesNotMatch(await ui.page.locator("#nodes").innerText(), /needs Describe/, "an outage is not a missing right");
  await ui.shot("lost-quorum");
  await ui.go("records?name=single");
  await ui.see("Cannot read partition");
  assert.equal((await ui.rows()).length, 1, "the survivor's record");
  await ui.go("./");
  await control("kill", survivor);
  await ui.see("The broker does not respond");
}

run(() => open(`${ORIGINS[0]}/console/`), [aHealthyCluster, aDeadBroker, aRunningOperation, aLostQuorumAndThenTheConsolesOwnBroker]);
