// Shared by the browser tests. Each fails on a script error, a CSP violation, an alert box or a request to another host.
"use strict";

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");
const { chromium } = require("playwright-core");

const TIMEOUT_MS = 40_000;
const BROKERS = process.env.KAFKA_BROKERS;
/** The HTTP listeners, in node order. */
const ORIGINS = process.env.METRICS_URLS.split(",").map((url) => new URL(url).origin);
const MARKUP = `<img src=x onerror="alert(1)"> & 'quotes'`;

const children = [];
const faults = [];
let browser;
let lastPage;

const millrace = (args, input = "") => execFileSync(process.env.MILLRACE, ["-b", BROKERS, ...args], { input }).toString();
const json = (args) => JSON.parse(millrace([...args, "-o", "json"]));
const kcat = (args, input = "") => execFileSync("kcat", ["-b", BROKERS, "-q", ...args], { input, maxBuffer: 1 << 26 });
const lines = (count, line) => Array.from({ length: count }, (_, index) => `${line(index)}\n`).join("");

/** Starts a program that ends with the test. */
function background(program, args) {
  children.push(spawn(program, args, { stdio: ["pipe", "ignore", "ignore"] }));
  return children.at(-1);
}

async function aws(target, body) {
  const version = target.startsWith("Kinesis") ? "Kinesis_20131202" : "Firehose_20150804";
  const headers = { "x-amz-target": `${version}.${target.split(".")[1]}`, "content-type": "application/x-amz-json-1.1" };
  const response = await request(process.env.AWS_ENDPOINT_URL, { method: "POST", headers }, JSON.stringify(body));
  assert.equal(response.status, 200, response.text);
  return JSON.parse(response.text || "{}");
}

/** Unlike `fetch`, this sends exactly the given headers. */
async function request(url, options = {}, body = "") {
  const [response] = await once(http.request(url, { agent: false, ...options }).end(body), "response");
  return { status: response.statusCode, headers: response.headers, text: Buffer.concat(await response.toArray()).toString() };
}

/** `action` is kill, stop, start, pause or resume. */
async function control(action, node) {
  console.log(`@${action} ${node}`);
  await once(process.stdin, "data");
}

/** Repeats `check` until it does not throw. */
async function eventually(check) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await new Promise((resolve) => setTimeout(resolve, 100))) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** A browser with its own cookies, for the console at `base`. */
async function open(base) {
  browser ??= await chromium.launch({ executablePath: execFileSync("which", ["chromium"]).toString().trim() });
  const page = await browser.newPage({ baseURL: base, ignoreHTTPSErrors: true, viewport: { width: 1360, height: 860 } });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", (dialog) => faults.push(`alert: ${dialog.message()}`));
  page.on("console", (message) => /Content Security Policy/.test(message.text()) && faults.push(message.text()));
  page.on("request", (sent) => sent.url().startsWith(base) || faults.push(`request to ${sent.url()}`));
  page.on("response", (response) => response.status() === 500 && faults.push(`status 500 from ${response.url()}`));
  const ui = {
    page,
    go: async (url) => (lastPage = page) && (await page.goto(url)).status(),
    see: (text, within = "main") => page.locator(within).getByText(text).filter({ visible: true }).first().waitFor(),
    /** Follows a link or presses a button, and waits for the next page. */
    async follow(role, name, within = page) {
      await Promise.all([page.waitForEvent("load"), within.getByRole(role, { name, exact: true }).first().click()]);
    },
    /** The text of each cell, by row. */
    rows: (within = "main") =>
      page.locator(`${within} tbody tr`).evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.innerText.trim()))),
    row: (text) => page.getByRole("row").filter({ hasText: text }),
    /** Opens a dialog, and fills in its fields by name. */
    async dialog(button, fields = {}, within = page) {
      await within.getByRole("button", { name: button, exact: true }).click();
      await ui.fill(fields);
    },
    async fill(fields, form = "dialog[open]") {
      for (const [name, value] of Object.entries(fields)) {
        const field = page.locator(`${form} [name="${name}"]`);
        if (typeof value === "boolean") await field.setChecked(value);
        else if (await field.evaluate((element) => element.tagName === "SELECT")) await field.selectOption(value);
        else await field.fill(value);
      }
    },
    confirm: (button) => ui.follow("button", button, page.locator("dialog[open]")),
    /** Submits the open dialog, which must stay open and show the error. */
    async refused(button, error) {
      await page.locator("dialog[open]").getByRole("button", { name: button, exact: true }).click();
      await ui.see(error, "dialog[open] [role=alert]");
    },
    /** Follows a link to a file. */
    async download(link) {
      const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: link, exact: true }).click()]);
      return { name: file.suggestedFilename(), text: Buffer.concat(await (await file.createReadStream()).toArray()).toString() };
    },
    /** Also as a phone shows the page. */
    async shot(name) {
      if (!process.env.SCREENSHOTS) return;
      const size = page.viewportSize();
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
      await page.setViewportSize({ width: 390, height: 1200 });
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-narrow.png` });
      await page.setViewportSize(size);
    },
  };
  return ui;
}

/** Runs the steps in order. Each receives what `setUp` returns. */
async function run(setUp, steps) {
  try {
    const context = await setUp();
    for (const step of steps) {
      console.log(step.name);
      await step(context);
      assert.deepEqual(faults, []);
    }
  } catch (error) {
    console.log(error, faults, lastPage?.url(), await lastPage?.locator("body").innerText().catch(String));
    process.exitCode = 1;
  }
  children.forEach((child) => child.kill("SIGKILL"));
  await browser?.close();
  process.exit();
}

module.exports = { BROKERS, MARKUP, ORIGINS, aws, background, control, eventually, json, kcat, lines, millrace, open, request, run };
