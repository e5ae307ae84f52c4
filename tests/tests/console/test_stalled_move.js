// Follows test_moves.js. mod.rs has stopped broker 3, and reassigned `small` to it as Kafka's tools do.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, eventually, json, open, run } = require("./support");

async function theDeadBrokersPageSaysSo(ui) {
  await eventually(async () => {
    await ui.go("broker?id=3");
    assert.match(await ui.page.locator("main").innerText(), /Broker 3 is fenced, so its disks are unknown/);
  });
  await ui.shot("dead-broker-page");
}

async function aMoveWithoutAnOperationIsCancelled(ui) {
  await ui.go("operations");
  await ui.see("small-0", "#moves");
  await ui.shot("dead-broker-operations");
  await ui.dialog("Cancel the move");
  await ui.confirm("Cancel the move");
  await eventually(() => assert.deepEqual(json(["topic", "describe", "small"])[0].partitions[0].replicas.sort(), [1, 2]));
}

run(() => open(`${ORIGINS[0]}/console/`), [theDeadBrokersPageSaysSo, aMoveWithoutAnOperationIsCancelled]);
