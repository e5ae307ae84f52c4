// The groups that mod.rs has created.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, json, lines, millrace, open, run } = require("./support");

async function everyTypeHasAPage(ui) {
  millrace(["produce", "jobs"], lines(5, (n) => `job ${n}`));
  millrace(["group", "reset-offsets", "legacy", "--topic", "jobs", "--to-offset", "2", "--yes"]);
  const types = [["application", "streams"], ["legacy", "classic"], ["readers", "consumer"], ["workers", "share"]];
  for (const [name, type] of types) {
    await ui.go("groups");
    assert.deepEqual((await ui.rows()).map((row) => row.slice(0, 2)), types);
    await ui.follow("link", name);
    await ui.see(type, ".stats");
  }
}

async function aShareGroupIsReset(ui) {
  await ui.dialog("Reset offsets", { to: "offset", value: "1", topic: "jobs" });
  await ui.confirm("Preview");
  await ui.follow("button", "Apply the reset");
  assert.equal(json(["group", "describe", "workers"])[0].lag, 4);
  await ui.go("groups");
  assert.deepEqual((await ui.rows()).map((row) => row[4]), ["–", "3", "–", "4"]);
  await ui.shot("groups");
}

run(() => open(`${ORIGINS[0]}/console/`), [everyTypeHasAPage, aShareGroupIsReset]);
