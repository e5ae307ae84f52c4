// `console.js URL COUNT` loads a list in Chromium COUNT times, and prints the ms until each load event as JSON.
"use strict";

const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { chromium } = require("playwright-core");

/** @type {(url: string, count: number) => Promise<void>} */
async function main(url, count) {
  const browser = await chromium.launch({ executablePath: execFileSync("which", ["chromium"]).toString().trim() });
  const page = await browser.newPage();
  const times = [];
  while (times.length < count) {
    await page.goto(url);
    assert.ok((await page.locator("tbody tr").count()) > 0, "the list is empty");
    times.push(await page.evaluate(() => performance.getEntriesByType("navigation")[0].loadEventStart));
  }
  await browser.close();
  console.log(JSON.stringify(times));
}

main(process.argv[2], Number(process.argv[3]));
