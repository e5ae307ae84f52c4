// The plots of a broker whose console nobody has opened.
"use strict";

const assert = require("node:assert/strict");
const { ORIGINS, control, eventually, kcat, lines, millrace, open, request, run } = require("./support");

/** The broker records a point every 5 s, and leaves a gap between points that are over 15 s apart. */
const INTERVAL_MS = 5000;
const GAP_MS = 16_000;

const elapse = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
/** The y coordinates of each line in the first plot. */
const segments = (html) =>
  [...html.split("</figure>")[0].matchAll(/<polyline[^>]*stroke="#000001"[^>]*points="([^"]*)"/g)].map(([, points]) => points.match(/(?<=,)\d+/g));

async function theFirstVisitShowsEarlierTraffic() {
  millrace(["topic", "create", "orders"]);
  await elapse(INTERVAL_MS);
  kcat(["-P", "-t", "orders"], lines(1000, (n) => `order ${n}`));
  await elapse(3 * INTERVAL_MS);
  const heights = segments((await request(`${ORIGINS[0]}/console/plots`)).text).flat();
  assert.ok(new Set(heights).size > 1, `a peak among ${heights}`);
}

async function aPauseIsAGap(ui) {
  await control("pause", 1);
  await elapse(GAP_MS);
  await control("resume", 1);
  await eventually(async () => assert.ok(segments((await request(`${ORIGINS[0]}/console/plots`)).text).length > 1));
  await ui.go("./");
  await ui.page.locator("#history svg").first().waitFor();
  await ui.shot("history");
}

run(() => open(`${ORIGINS[0]}/console/`), [theFirstVisitShowsEarlierTraffic, aPauseIsAGap]);
