// Replica moves and operations, on three open nodes.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, eventually, json, kcat, lines, millrace, open, run } = require("./support");

const replicas = (topic) => json(["topic", "describe", topic])[0].partitions[0].replicas;
const newest = () => json(["operation", "list"]).reduce((a, b) => (a.id > b.id ? a : b));

async function setUp() {
  for (const topic of ["large", "small"]) {
    millrace(["topic", "create", topic, "--replication-factor", "1", "--config", "min.insync.replicas=1"]);
    millrace(["reassign", "start", topic, "0", "--replicas", "1"]);
  }
  return open(`${ORIGINS[0]}/console/`);
}

async function aThrottledMoveShowsItsProgress(ui) {
  // At 1 MB/s the move outlasts the test.
  kcat(["-P", "-t", "large"], lines(200, () => "x".repeat(900_000)));
  await ui.go("topic?name=large");
  await ui.dialog("Move", { replicas: "9", throttle: "1" });
  await ui.refused("Start the move", /9/);
  await ui.fill({ replicas: "2, 3" });
  await ui.shot("move-replicas");
  await ui.confirm("Start the move");
  await ui.see(/[1-9][\d.]* [KM]iB of 343 MiB/, "#moves");
  assert.deepEqual((await ui.rows("#moves")).map((row) => [row[0], row[1], row[2], row[4], row[5]]), [["large-0", "2, 3", "1", `${newest().id}`, ""]]);
  await ui.shot("operations");
  await ui.go("broker-settings?id=1&q=leader.replication.throttled.rate");
  await ui.see("1000000");
}

async function anOperationIsPausedResumedAndCancelled(ui) {
  await ui.go("operations");
  for (const [button, submit, expected] of [["Pause", "Pause", "paused"], ["Resume", "Resume", "running"], ["Cancel", "Cancel the operation", "cancelled"]]) {
    await ui.dialog(button);
    await ui.confirm(submit);
    await eventually(() => assert.equal(newest().state, expected));
    await ui.see(expected, "#list tbody tr:first-child");
  }
  await eventually(() => assert.deepEqual(replicas("large"), [1]));
}

async function aMoveFinishes(ui) {
  await ui.go("topic?name=small");
  await ui.dialog("Move", { replicas: "2,1" });
  await ui.confirm("Start the move");
  await ui.see("done", "#list tbody tr:first-child");
  await eventually(() => assert.deepEqual(replicas("small"), [2, 1]));
}

run(setUp, [aThrottledMoveShowsItsProgress, anOperationIsPausedResumedAndCancelled, aMoveFinishes]);
