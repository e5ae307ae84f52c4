// The broker's page, unusual names and narrow screens, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { BROKERS, ORIGINS, background, eventually, json, kcat, lines, millrace, open, request, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;
const GROUPS = { billing: "billing", "billing ": String.raw`billing\u{20}`, "billing\r": String.raw`billing\r`, "bill\u200bing": String.raw`bill\u{200b}ing` };

async function setUp() {
  millrace(["topic", "create", "orders", "--config", "retention.ms=3d"]);
  kcat(["-P", "-t", "orders", "-K", "|"], lines(30, (n) => `customer-${n}|${JSON.stringify({ id: n, status: "PAID", note: "a long note ".repeat(20) })}`));
  return open(BASE);
}

async function theRootLeadsToTheConsole() {
  const response = await request(`${ORIGINS[0]}/`);
  assert.deepEqual([response.status, response.headers.location], [303, "/console/"]);
}

async function aBrokerHasDisksAndSettings(ui) {
  await ui.go("./");
  await ui.follow("link", "Broker 1");
  const [dir] = json(["broker", "log-dirs"]);
  assert.deepEqual((await ui.rows("#disks"))[0].slice(0, 3), [dir.path, "online", "1"]);
  await ui.row("orders").getByText(/KiB/).waitFor();
  await ui.shot("broker");
  await ui.follow("link", "Settings");
  await ui.shot("broker-settings");
  const setting = async (page, key) => {
    await ui.go(`${page}&q=${key}`);
    return (await ui.rows()).find((row) => row[0].split("\n")[0] === key).slice(1, 3).join(" ");
  };
  assert.equal(await setting("broker-settings?id=1", "log.retention.hours"), "168 7 days default");
  assert.equal(await setting("broker-settings?id=1", "node.id"), "1 --override");
  assert.match(await setting("broker-settings?id=1", "ssl.keystore.password"), /^hidden/);
  assert.equal(await setting("topic-settings?name=orders", "retention.ms"), "259200000 3 days topic");
  assert.equal(await ui.go("broker?id=9"), 404);
}

async function similarNamesDifferAndAreSubmittedExactly(ui) {
  for (const group of Object.keys(GROUPS)) millrace(["group", "reset-offsets", group, "--topic", "orders", "--to-earliest", "--yes"]);
  await ui.go("groups");
  assert.deepEqual((await ui.rows()).map((row) => row[0]).sort(), Object.values(GROUPS).sort());
  await ui.follow("link", GROUPS["billing\r"]);
  await ui.dialog("Reset offsets", { to: "latest" });
  await ui.confirm("Preview");
  await ui.follow("button", "Apply the reset");
  const lags = () => Object.keys(GROUPS).map((group) => json(["group", "describe", group])[0].lag);
  assert.deepEqual(lags(), [30, 30, 0, 30]);
  await ui.dialog("Delete group");
  await ui.confirm("Delete");
  assert.deepEqual(json(["group", "list"]).length, 3);
  assert.ok(!(await ui.rows()).some((row) => row[0] === GROUPS["billing\r"]));
}

async function dialogsKeepAnExactName(ui) {
  const form = { "client-id": "app\r", key: "producer_byte_rate", value: "1024" };
  await ui.page.request.post("alter-quota", { form, headers: { origin: ORIGINS[0] } });
  await ui.go("quotas");
  await ui.dialog("Edit", { value: "2048" });
  await ui.see(String.raw`app\r`, "dialog[open]");
  await ui.confirm("Save");
  assert.deepEqual((await ui.rows()).map((row) => [row[1], row[4]]), [[String.raw`app\r`, "2 KiB/s"]]);
}

async function aClientIdCannotReverseText(ui) {
  background("kcat", ["-b", BROKERS, "-G", "shipping", "-X", "client.id=a\u202eb", "orders"]);
  await eventually(async () => {
    await ui.go("group?name=shipping");
    assert.equal((await ui.rows())[0][2], String.raw`a\u{202e}b`);
  });
  assert.doesNotMatch(await ui.page.content(), /\u202e/);
}

async function everyCellIsOnANarrowScreen(ui) {
  await ui.page.setViewportSize({ width: 390, height: 844 });
  for (const url of [
    "./", "broker?id=1", "broker-settings?id=1", "topics", "topic?name=orders", "topic-settings?name=orders", "topic-consumers?name=orders",
    "records?name=orders", "groups", "group?name=shipping", "reset-offsets?name=billing&to=latest", "delete-records?name=orders&before=end", "quotas",
  ]) {
    assert.equal(await ui.go(url), 200, url);
    const edges = await ui.page.locator("html, td, main button").evaluateAll((all) => all.map((one) => one.getBoundingClientRect().left + one.scrollWidth));
    assert.ok(edges.length > 2 && Math.max(...edges) <= 390, `${url}: ${Math.max(...edges)}`);
  }
  await ui.go("groups");
  const label = await ui.page.locator("td").last().evaluate((cell) => globalThis.getComputedStyle(cell, "::before").content);
  assert.equal(label, '"Lag in time"');
}

run(setUp, [
  theRootLeadsToTheConsole, aBrokerHasDisksAndSettings, similarNamesDifferAndAreSubmittedExactly, dialogsKeepAnExactName,
  aClientIdCannotReverseText, everyCellIsOnANarrowScreen,
]);
