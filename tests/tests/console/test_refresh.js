// Pages that update themselves, and input that is copied from a page, on one open node.
"use strict";

const assert = require("node:assert/strict");
const { BROKERS, ORIGINS, background, eventually, kcat, lines, millrace, open, run } = require("./support");

async function setUp() {
  millrace(["topic", "create", "events", "live", "payments"]);
  kcat(["-P", "-t", "events"], lines(1300, (n) => `event ${n}`));
  return open(`${ORIGINS[0]}/console/`);
}

async function aClickDoesNotStopTheRefresh(ui) {
  await ui.go("./");
  const title = ui.page.getByText("Records per second").first();
  await title.click();
  const clicked = await title.elementHandle();
  await eventually(async () => assert.equal(await clicked.evaluate((element) => element.isConnected), false));
}

async function aRefreshKeepsTheFocusOnALink(ui) {
  await ui.go("group?name=billing");
  const link = ui.page.locator("#group").getByRole("link", { name: "events" });
  await link.focus();
  kcat(["-P", "-t", "events"], lines(33, (n) => `later ${n}`));
  await ui.see("1,334", "#group");
  assert.ok(await link.evaluate((element) => element.matches(":focus")));
}

async function anErrorOutlastsOtherRefreshes(ui) {
  await ui.page.route("**/health", (route) => route.fulfill({ status: 503, body: "no health" }));
  await ui.go("./");
  await ui.see("no health");
  for (let refresh = 0; refresh < 2; refresh++) await ui.page.waitForResponse("**/plots");
  assert.equal(await ui.page.locator("#offline").textContent(), "no health");
  await ui.page.unrouteAll();
}

async function liveCountsSkippedOffsetsAndReadsNewPartitions(ui) {
  await ui.go("records?name=live&start=live");
  await ui.page.getByRole("button", { name: "Pause" }).click();
  await ui.see("paused", "#scan");
  kcat(["-P", "-t", "live"], lines(200, (n) => `burst ${n}`));
  await ui.page.getByRole("link", { name: "Continue" }).click();
  await ui.see("burst 199");
  await ui.page.getByRole("button", { name: "Pause" }).click();
  millrace(["topic", "alter", "live", "--partitions", "2"]);
  kcat(["-P", "-t", "live", "-p", "1"], "in a new partition\n");
  await ui.page.getByRole("link", { name: "Continue" }).click();
  await ui.see("in a new partition");
  await ui.see("Skipped 150 offsets");
}

async function loadMoreKeepsTheFocus(ui) {
  await ui.go("records?name=events");
  await ui.page.locator("#next").press("Enter");
  await ui.see("Read 100 of");
  await ui.page.keyboard.press("Enter");
  await ui.see("Read 150 of");
  await ui.row("event 1150").scrollIntoViewIfNeeded();
  assert.ok((await ui.page.locator("#next").boundingBox()).y >= 0);
  await ui.shot("records-scrolled");
}

async function formsAcceptWhatPagesShow(ui) {
  assert.equal(await ui.go("records?name=events&start=offset&at=1,2"), 400);
  await ui.see("must be a whole number");
  await ui.shot("invalid-offset");
  await ui.fill({ at: "1,200" }, ".toolbar");
  await ui.follow("button", "Show");
  const [[time, , offset]] = await ui.rows();
  assert.equal(offset, "1200");
  await ui.fill({ start: "time", at: time }, ".toolbar");
  await ui.follow("button", "Show");
  assert.equal((await ui.rows())[0][0], time);
}

async function aLeadingLineBreakIsShown(ui) {
  millrace(["produce", "events", "--format", "raw"], "\nsecond line");
  await ui.go("record?name=events&offset=1300");
  assert.equal(await ui.page.locator("#value pre").textContent(), "\nsecond line");
}

async function anOpenTransactionIsNamed(ui) {
  kcat(["-P", "-t", "payments"], lines(60, (n) => `early payment ${n}`));
  const producer = background("kcat", ["-b", BROKERS, "-P", "-t", "payments", "-X", "transactional.id=checkout"]);
  producer.stdin.write(lines(1000, (n) => `payment ${n}`));
  await eventually(async () => {
    await ui.go("records?name=payments&q=payment");
    assert.match(await ui.page.locator("#scan").innerText(), /50 of 60 offsets\.\s+[\d,]+ offsets omitted/);
  });
  await ui.shot("open-transaction");
  for (const start of ["offset&at=5000", "time&at=2100-01-01T00:00:00Z"]) {
    assert.match(await (await ui.page.request.get(`records?name=payments&start=${start}`)).text(), /0 of 0 offsets, to the end/);
  }
  producer.stdin.end();
  await eventually(() => assert.match(kcat(["-C", "-e", "-t", "payments"]).toString(), /payment 999/));
  await ui.page.getByRole("link", { name: "Continue" }).click();
  await ui.see("Searched 60 of 60");
  assert.match(await ui.page.locator("#scan").innerText(), /60 offsets\.\s+[\d,]+ offsets omitted/);
}

async function groupsAreFoundByTopicAndResetWithoutUnusedFields(ui) {
  millrace(["group", "reset-offsets", "billing", "--topic", "events", "--to-earliest", "--yes"]);
  await ui.go("groups?q=events");
  await ui.follow("link", "billing");
  await ui.dialog("Reset offsets");
  assert.ok(await ui.page.locator("dialog [name=value]").isHidden());
  await ui.fill({ to: "shift", value: "7" });
  await ui.confirm("Preview");
  await ui.see("skips 7");
}

run(setUp, [
  aClickDoesNotStopTheRefresh, anErrorOutlastsOtherRefreshes, liveCountsSkippedOffsetsAndReadsNewPartitions,
  loadMoreKeepsTheFocus, formsAcceptWhatPagesShow, aLeadingLineBreakIsShown, anOpenTransactionIsNamed,
  groupsAreFoundByTopicAndResetWithoutUnusedFields, aRefreshKeepsTheFocusOnALink,
]);
