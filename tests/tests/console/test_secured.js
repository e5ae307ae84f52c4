// Three nodes with SASL_SSL and ACLs; mod.rs describes them.
"use strict";

const assert = require("node:assert/strict");
const { once } = require("node:events");
const http = require("node:http");
const { ORIGINS, eventually, json, kcat, millrace, open, request, run } = require("./support");

const BASE = `${ORIGINS[0].replace("http:", "https:")}/console/`;

async function signIn(ui, user, page = "./") {
  await ui.go(page);
  await ui.fill({ user, password: `${user}-secret` }, "form");
  await ui.follow("button", "Sign in");
}

/** The tooltip of each disabled button, by its label. */
const disabled = async (ui) =>
  Object.fromEntries(await ui.page.locator("main button:disabled").evaluateAll((all) => all.map((one) => [one.textContent, one.title])));

async function setUp() {
  // The nodes have just been restarted.
  for (const origin of ORIGINS) await eventually(async () => assert.equal((await request(`${origin}/readyz`)).status, 200));
  // The console must find the one mechanism that this user has.
  millrace(["user", "create", "admin", "--mechanism", "SCRAM-SHA-512"], "admin-secret\n");
  millrace(["topic", "create", "orders", "salaries", "--partitions", "6"]);
  for (let partition = 0; partition < 6; partition++) kcat(["-P", "-t", "orders", "-p", `${partition}`], "an order\n");
  kcat(["-P", "-t", "salaries", "-p", "0"], "confidential\n");
  millrace(["group", "reset-offsets", "payroll", "--topic", "salaries", "--to-earliest", "--yes"]);
  return { admin: await open(BASE), ann: await open(BASE) };
}

async function everyPageNeedsASignIn({ admin }) {
  for (const page of ["", "health", "plots", "topics", "records?name=salaries", "users"]) {
    const response = await request(`${ORIGINS[0]}/console/${page}`, { headers: { cookie: "millrace-session-1=" } });
    assert.match(`${response.status} ${response.headers.location}`, /^303 sign-in/);
  }
  await admin.go("records?name=orders");
  await admin.fill({ user: "admin", password: "wrong" }, "form");
  await admin.page.keyboard.press("Enter");
  await admin.see("Wrong user name or password");
  await admin.shot("sign-in");
  await signIn(admin, "admin", "records?name=orders");
  await eventually(async () => {
    assert.equal((await admin.rows()).length, 6, "one record from each partition, on all brokers");
  });
  const [cookie] = await admin.page.context().cookies();
  assert.deepEqual([cookie.secure, cookie.httpOnly, cookie.path], [true, true, "/console"]);
}

async function usersAndQuotas({ admin }) {
  await admin.go("users");
  await admin.dialog("Create user", { name: "admin", password: "other" });
  await admin.refused("Create", "already exists");
  await admin.fill({ name: "ann " });
  await admin.confirm("Create");
  await admin.dialog("Change password", { password: "ann-secret" }, admin.row("ann"));
  await admin.confirm("Save");
  await admin.shot("users");
  await admin.go("quotas");
  await admin.dialog("Set quota", { user: " ann", "client-id": "<default>", value: "10MiB" });
  await admin.confirm("Save");
  assert.deepEqual((await admin.rows())[0].slice(0, 5), ["ann", "<default>", "–", "producer_byte_rate", "10 MiB/s"]);
  assert.match(millrace(["quota", "list"]), /10485760/);
  assert.doesNotMatch(millrace(["quota", "list", "-o", "json"]), / ann/);
  await admin.shot("quotas");
  await admin.dialog("Delete", {}, admin.row("ann"));
  await admin.confirm("Delete");
  await admin.see("No quotas");
}

async function aUserWithoutRights({ ann }) {
  await signIn(ann, "ann");
  await ann.see("Not available. It needs Describe on the cluster.");
  await ann.see("Skipped", "#health");
  for (const title of ["Bytes per second", "Stored data"]) {
    await ann.page.locator("figure", { hasText: title }).getByText("Needs Describe on the cluster").waitFor();
  }
  assert.deepEqual([...new Set(await ann.page.locator("#history .series b").allInnerTexts())], ["–"]);
  await ann.shot("no-rights-overview");
  for (const page of ["topics", "groups", "transactions", "streams", "delivery-streams", "health"]) {
    assert.equal(await ann.go(page), 200, page);
    assert.doesNotMatch(await ann.page.content(), /salaries|payroll/);
  }
  for (const page of ["topic", "records", "record", "topic-settings", "topic-consumers", "stream", "users", "acls", "quotas", "operations", "broker", "broker-settings"]) {
    assert.equal(await ann.go(`${page}?name=salaries&id=1`), 403, page);
    await ann.see(/User:ann needs \w+ on (topic salaries|the cluster)\./);
  }
  await ann.shot("no-rights");
  assert.equal(await ann.go("group?name=payroll"), 404);
  const acl = { principal: "User:ann", permission: "Allow", operation: "All", kind: "Topic", pattern: "Literal", name: "*" };
  const changes = [
    ["create-topic", { name: "mine" }], ["delete-topic", { name: "orders", confirm: "orders" }], ["produce", { name: "orders" }],
    ["alter-topic", { name: "orders", partitions: "9" }], ["create-acl", acl], ["delete-acl", acl],
    ["set-password", { name: "admin", password: "x" }], ["delete-user", { name: "admin" }],
    ["alter-quota", { user: "ann", key: "producer_byte_rate", value: "1" }],
    ["delete-group", { name: "payroll" }, 404], ["reset-offsets", { name: "payroll", offset: "salaries:0:1" }, 404],
  ];
  for (const [action, form, status = 403] of changes) {
    const response = await ann.page.request.post(action, { form, headers: { origin: new URL(BASE).origin } });
    assert.equal(response.status(), status, action);
    assert.match(await response.text(), /AUTHORIZATION_FAILED|GROUP_ID_NOT_FOUND/, action);
  }
}

async function aclsTakeEffect({ admin, ann }) {
  await admin.go("acls");
  for (const [operation, name, pattern] of [["Read", "ord", "Prefixed"], ["Describe", "salaries", "Literal"]]) {
    await admin.dialog("Create ACL", { principal: "User:ann ", operation, name: ` ${name}`, pattern });
    await admin.confirm("Create");
  }
  await admin.shot("acls");
  await eventually(async () => {
    await ann.go("records?name=orders");
    assert.equal((await ann.rows()).length, 6);
  });
  assert.deepEqual(await disabled(ann), {
    "Delete records": "Needs Delete on topic orders", "Delete topic": "Needs Delete on topic orders", "Produce record": "Needs Write on topic orders",
  });
  await ann.see("The disabled buttons need Delete on topic orders; Write on topic orders.");
  await ann.shot("read-only-user");
  for (const [action, form, needed] of [["produce", {}, "Write"], ["alter-topic", { partitions: "9" }, "Alter"], ["alter-topic", { key: "segment.ms", value: "1d" }, "AlterConfigs"]]) {
    const response = await ann.page.request.post(action, { form: { name: "orders", ...form }, headers: { origin: new URL(BASE).origin } });
    assert.match(await response.text(), new RegExp(`AUTHORIZATION_FAILED.*User:ann needs ${needed} on topic orders`));
  }
  await eventually(async () => assert.equal(await ann.go("topic?name=salaries"), 200));
  for (const page of ["records?name=salaries", "record?name=salaries&partition=0&offset=0&download=value"]) {
    assert.equal(await ann.go(page), 403, page);
  }
  await ann.go("topics");
  assert.deepEqual(Object.keys(await disabled(ann)), ["Create topic"]);
  for (const link of ["salaries", "Settings"]) {
    await ann.follow("link", link);
    await ann.see("AUTHORIZATION_FAILED");
  }
  await ann.follow("link", "Partitions");
  assert.equal((await ann.rows()).length, 6);
  assert.equal((await disabled(ann)).Move, "Needs Alter on the cluster");
  await admin.dialog("Delete", {}, admin.row("prefix"));
  await admin.confirm("Delete");
  assert.equal((await admin.rows()).length, 1);
  await eventually(async () => assert.equal(await ann.go("records?name=orders"), 403));
}

async function controlsFollowEachRight({ ann }) {
  millrace(["acl", "add", "ann", "read", "group", "payroll"]);
  millrace(["acl", "add", "ann", "create", "topic", "mine"]);
  await eventually(async () => {
    assert.equal(await ann.go("group?name=payroll"), 200);
    assert.deepEqual(await disabled(ann), { "Delete group": "Needs Delete on group payroll" });
    await ann.go("topics");
    assert.deepEqual(await disabled(ann), {});
  });
}

async function losingOwnAccessNeedsAConfirmation({ admin, ann }) {
  await admin.go("users");
  await admin.dialog("Delete", {}, admin.row("admin"));
  assert.ok(await admin.page.locator("dialog[open] [name=accept_lockout]").isHidden());
  await admin.refused("Delete", "This is your own user");
  await admin.shot("lockout");

  millrace(["acl", "add", "ann", "alter", "cluster"]);
  await eventually(async () => assert.equal(await ann.go("acls"), 200));
  await ann.dialog("Create ACL", { principal: "User:*", permission: "Deny", operation: "All", kind: "Cluster" });
  await ann.refused("Create", "You may lose the right to change ACLs");
  await ann.go("acls");
  await ann.dialog("Delete", {}, ann.row("kafka-cluster"));
  await ann.refused("Delete", "You may lose the right to change ACLs");
  await ann.fill({ accept_lockout: true });
  await ann.confirm("Delete");
  await eventually(async () => assert.equal(await ann.go("acls"), 403));
}

async function readOnlyBehindAProxy() {
  const proxy = http.createServer((from, to) => {
    const headers = { ...from.headers, "x-forwarded-for": "192.0.2.1" };
    from.pipe(http.request(ORIGINS[1] + from.url, { method: from.method, headers }, (r) => r.pipe(to.writeHead(r.statusCode, r.headers))));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const ui = await open(`http://kafka.localhost:${proxy.address().port}/ops/kafka/`);
  await signIn(ui, "admin", "topics");
  await ui.follow("link", "orders");
  await ui.see("an order");
  assert.deepEqual(await ui.page.locator("main button:visible").allInnerTexts(), ["Show"]);
  const body = "name=orders&confirm=orders";
  assert.match(await ui.page.evaluate(async (body) => (await fetch("delete-topic", { method: "POST", body })).text(), body), /This console is read-only/);
  assert.equal(json(["topic", "list"]).length, 2);
  assert.equal((await request(`${ORIGINS[1]}/ops/kafka/`, { headers: { host: "other.localhost" } })).status, 403);
}

async function signingOutEndsTheSession({ admin, ann }) {
  const cookies = await ann.page.context().cookies();
  await ann.follow("button", "Sign out");
  await ann.page.context().addCookies(cookies);
  await ann.go("topics");
  await ann.see("Use your Kafka credentials");
  await admin.go("users");
  await admin.dialog("Delete", {}, admin.row("ann"));
  await admin.confirm("Delete");
  assert.deepEqual((await admin.rows()).map((row) => row[0]), ["admin"]);
}

run(setUp, [
  everyPageNeedsASignIn, usersAndQuotas, aUserWithoutRights, aclsTakeEffect, controlsFollowEachRight,
  losingOwnAccessNeedsAConfirmation, readOnlyBehindAProxy, signingOutEndsTheSession,
]);
