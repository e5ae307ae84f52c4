// Topics, records and the request checks, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { MARKUP, ORIGINS, eventually, json, kcat, lines, millrace, open, request, run } = require("./support");

const BASE = `${ORIGINS[0]}/console/`;
const topics = () => json(["topic", "list", "--internal"]).map((topic) => topic.name);
const positions = async (ui) => (await ui.rows()).map((row) => `${row[1]}:${row[2]}`);

async function emptyPagesCreateNothing(ui) {
  const empty = { topics: "No topics", groups: "No groups", transactions: "No open transactions", users: "No SCRAM users",
    acls: "no authorizer", quotas: "No quotas", streams: "No Kinesis data streams", "delivery-streams": "No delivery streams",
    "video-streams": "No video streams", operations: "No operations", links: "No copied topics" };
  for (const [page, text] of Object.entries(empty)) {
    assert.equal(await ui.go(page), 200);
    await ui.see(text);
  }
  await ui.shot("empty");
  for (const page of ["topic", "records", "record", "topic-settings", "topic-consumers", "group", "stream", "absent"]) {
    assert.equal(await ui.go(`${page}?name=absent`), 404, page);
  }
  assert.equal(await ui.go("reset-offsets?name=absent&to=latest"), 404);
  await ui.shot("not-found");
  await ui.go("./");
  await ui.see("Checked", "#health");
  assert.deepEqual([topics(), json(["group", "list"])], [[], []]);
}

async function createAndAlter(ui) {
  await ui.go("topics");
  await ui.dialog("Create topic", { name: "orders", partitions: "2", settings: "retention.mss=7d" });
  await ui.refused("Create", "Did you mean retention.ms?");
  await ui.shot("create-topic");
  await ui.fill({ settings: "retention.ms = 30d" });
  await ui.confirm("Create");
  await ui.dialog("Add partitions", { partitions: "3" });
  await ui.confirm("Add");
  await eventually(() => assert.equal(json(["topic", "list"])[0].partitions, 3));
  await ui.follow("link", "Settings");
  const retention = ui.page.getByRole("row").filter({ has: ui.page.getByText("retention.ms", { exact: true }) });
  assert.match(await retention.innerText(), /2592000000/);
  await ui.dialog("Edit", { value: "1d" }, retention);
  await ui.refused("Save", "older records are deleted");
  await ui.fill({ accept_loss: true });
  await ui.confirm("Save");
  assert.match(await retention.innerText(), /86400000 1 day\s+topic/);
  await ui.shot("topic-settings");
  await ui.dialog("Edit", { unset: true }, retention);
  await ui.confirm("Save");
  assert.match(await retention.innerText(), /604800000 7 days\s+default/);
}

async function recordsStayTextAndNumbersExact(ui) {
  await ui.go("records?name=orders");
  await ui.see("No records");
  const value = `{"id":9223372036854775807,\n"note":${JSON.stringify(MARKUP)}}`;
  await ui.dialog("Produce record", { key: MARKUP, value, headers: `trace=${MARKUP}`, partition: "7" });
  await ui.refused("Produce", "between 0 and 2");
  await ui.fill({ partition: "0" });
  await ui.confirm("Produce");
  const consume = (offset, format) => kcat(["-C", "-t", "orders", "-p", "0", "-o", offset, "-c", "1", "-f", format]);
  assert.equal(consume("0", "%k|%s|%h").toString(), `${MARKUP}|${value}|trace=${MARKUP}`);
  await ui.page.locator("summary").click();
  await ui.see('"id": 9223372036854775807', "pre");
  await ui.see(MARKUP, ".headers");
  assert.equal(await ui.page.locator("main img").count(), 0);
  await ui.follow("link", "0");
  await ui.shot("record");
  await ui.follow("link", "Hex");
  await ui.see("7b 22 69 64", "#value");

  await ui.dialog("Produce record", { value: "00 ff 10", encoding: "hex", partition: "0" });
  await ui.confirm("Produce");
  assert.deepEqual([...consume("1", "%s")], [0, 255, 16]);
  await ui.follow("link", "1");
  const [download] = await Promise.all([ui.page.waitForEvent("download"), ui.page.getByText("Download the value").click()]);
  assert.deepEqual([...Buffer.concat(await (await download.createReadStream()).toArray())], [0, 255, 16]);
  await ui.dialog("Produce record", { key: "gone", tombstone: true, partition: "0" });
  await ui.confirm("Produce");
  assert.equal(consume("2", "%S").toString(), "-1");
  assert.deepEqual((await ui.rows()).map((row) => row[4].slice(0, 19)), ["null", "hex 000000 00 ff 10", '{ "id": 92233720368']);
}

async function pagingNeitherSkipsNorRepeats(ui) {
  millrace(["topic", "create", "events", "--partitions", "3"]);
  const event = (n) => `user-${n % 17}:${JSON.stringify({ n, type: "page_view", path: `/products/${n}`, ms: 20 + (n % 90) })}`;
  kcat(["-P", "-t", "events", "-K", ":", "-z", "zstd"], lines(130, event));
  const stored = kcat(["-C", "-t", "events", "-e", "-f", "%p:%o\n"]).toString().trim().split("\n");
  for (const start of ["newest", "oldest"]) {
    await ui.go(`records?name=events&start=${start}`);
    for (const count of [50, 100]) {
      await eventually(async () => assert.equal((await ui.rows()).length, count));
      await ui.page.getByRole("link", { name: "Load more" }).click();
    }
    await ui.see("130 of 130 offsets, to the end");
    assert.deepEqual((await positions(ui)).sort(), stored.sort());
    const times = (await ui.rows()).map((row) => Date.parse(`${row[0]}Z`));
    assert.deepEqual(times, times.toSorted((a, b) => (start === "oldest" ? a - b : b - a)));
  }
  await ui.go("records?name=events");
  await ui.page.locator("summary").nth(2).click();
  await ui.shot("records");
  await ui.fill({ start: "offset", at: "1", partition: "0" }, ".toolbar");
  await ui.follow("button", "Show");
  assert.equal((await positions(ui))[0], "0:1");
  const time = new Date().toISOString();
  kcat(["-P", "-t", "events", "-p", "1"], "later\n");
  await ui.fill({ start: "time", at: time, partition: "" }, ".toolbar");
  await ui.follow("button", "Show");
  assert.deepEqual((await ui.rows()).map((row) => row[4]), ["later"]);
  for (const query of ["start=time&at=soon", "cursor=0.5.1", "partition=x", "start=x"]) {
    assert.equal(await ui.go(`records?name=events&${query}`), 400, query);
  }
}

async function searchCoversEveryPartition(ui) {
  millrace(["topic", "create", "logs", "--partitions", "3"]);
  for (const partition of ["0", "1", "2"]) {
    kcat(["-P", "-t", "logs", "-p", partition], lines(20_000, (n) => (n % 800 === 7 ? `needle ${n}` : `hay ${n}`)));
  }
  kcat(["-P", "-t", "logs", "-p", "1", "-H", "tag=needle"], "in a header\n");
  kcat(["-P", "-t", "logs", "-p", "2", "-k", "needle"], `${"large ".repeat(150_000)}\n`);
  for (const start of ["newest", "oldest"]) {
    // The first step ends before the page is full, as it does when its time is up.
    await ui.go(`records?name=logs&q=needle&start=${start}&rows=30`);
    await ui.page.locator('#scan[aria-busy="false"]').waitFor();
    assert.equal((await positions(ui)).length, 50);
    await ui.page.getByRole("link", { name: "Continue" }).click();
    await ui.see("Searched 60,002 of 60,002 offsets");
    const found = await positions(ui);
    assert.deepEqual([found.length, new Set(found).size], [77, 77]);
  }
  await ui.shot("search");
  await ui.go("records?name=logs&q=absent");
  await ui.see("to the end");
  await ui.see("No match");
}

async function liveRecordsAppear(ui) {
  await ui.go("records?name=events&start=live");
  await ui.see("Waiting for records");
  for (const value of ["first", "second"]) {
    kcat(["-P", "-t", "events"], `${value}\n`);
    await ui.see(value, "#rows");
  }
  await ui.shot("live");
  await ui.page.getByRole("button", { name: "Pause" }).click();
  kcat(["-P", "-t", "events"], "third\n");
  await ui.page.getByRole("link", { name: "Continue" }).click();
  await eventually(async () => assert.deepEqual((await ui.rows()).map((row) => row[4]), ["third", "second", "first"]));
}

async function listsSortFilterAndPage(ui) {
  millrace(["topic", "create", ...Array.from({ length: 110 }, (_, n) => `bulk-${n}`)]);
  await ui.go("./");
  await ui.page.keyboard.press("g");
  await Promise.all([ui.page.waitForEvent("load"), ui.page.keyboard.press("t")]);
  await ui.follow("link", "Next");
  assert.equal((await ui.rows()).length, 13);
  await ui.follow("link", "Records");
  assert.deepEqual((await ui.rows())[0].slice(0, 4), ["logs", "3", "1", "60,002"]);
  await ui.page.keyboard.type("/ORD");
  await Promise.all([ui.page.waitForEvent("load"), ui.page.keyboard.press("Enter")]);
  assert.deepEqual((await ui.rows()).map((row) => row[0]), ["orders"]);
  await ui.go("topics?q=logs");
  assert.match((await ui.rows())[0].slice(3, 5).join(" "), /^60,002 [\d.]+ MiB$/);
}

async function onlyCurrentAssetsAreCached(ui) {
  const caching = async (url) => (await request(BASE + url)).headers["cache-control"];
  assert.match(await caching(await ui.page.locator("link[rel=stylesheet]").getAttribute("href")), /immutable/);
  for (const url of ["console.css?other", "topics", "record?name=logs&download=value"]) assert.equal(await caching(url), "no-store", url);
}

async function themeIsRemembered(ui) {
  const background = () => ui.page.locator("body").evaluate((body) => globalThis.getComputedStyle(body).backgroundColor);
  const light = await background();
  await ui.page.getByRole("button", { name: "Theme" }).click();
  await ui.go("topic?name=logs");
  assert.notEqual(await background(), light);
  await ui.shot("topic-dark");
}

async function foreignRequestsAreRefused() {
  const status = async (page, options, body) => (await request(BASE + page, options, body)).status;
  assert.match((await request(BASE)).headers["content-security-policy"], /default-src 'none'/);
  assert.equal((await request(BASE.slice(0, -1))).headers.location, "/console/");
  assert.equal(await status("topics", { headers: { host: "other.test" } }), 403);
  assert.equal(await status("topics", { headers: { "x-forwarded-for": "192.0.2.1" } }), 403);
  for (const headers of [{}, { origin: "http://other.test" }]) {
    assert.equal(await status("delete-topic", { method: "POST", headers }, "name=orders&confirm=orders"), 403);
  }
  assert.equal(await status("delete-topic?name=orders&confirm=orders"), 404);
  assert.ok(topics().includes("orders"));
}

async function deletionNeedsTheName(ui) {
  await ui.go("topic?name=orders");
  await ui.dialog("Delete topic", { confirm: "order" });
  await ui.refused("Delete", "does not match");
  await ui.fill({ confirm: "orders" });
  await ui.confirm("Delete");
  await ui.see("Deleted.");
  assert.ok(!topics().includes("orders"));
  millrace(["group", "reset-offsets", "billing", "--topic", "events", "--to-earliest", "--yes"]);
  await ui.go("topic?name=__consumer_offsets");
  await ui.dialog("Delete topic", { confirm: "__consumer_offsets" });
  await ui.refused("Delete", "the state of all groups");
}

run(() => open(BASE), [
  emptyPagesCreateNothing, createAndAlter, recordsStayTextAndNumbersExact, pagingNeitherSkipsNorRepeats,
  searchCoversEveryPartition, liveRecordsAppear, listsSortFilterAndPage, themeIsRemembered, foreignRequestsAreRefused,
  onlyCurrentAssetsAreCached, deletionNeedsTheName,
]);
