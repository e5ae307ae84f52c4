// Dialogs, keyboard shortcuts, refreshes and searches. The server renders all HTML; this file only moves it.

/** The oldest rows of a live listing are dropped beyond this. */
const MAX_LIVE_ROWS = 500;
const LIVE_INTERVAL_MS = 1000;
/** The status of a warning that the user may lose their own access. */
const LOCKOUT_STATUS = 428;

/** @type {(ms: number) => Promise<void>} */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @type {(id: string) => HTMLElement | null} */
const byId = (id) => document.getElementById(id);

/**
 * Fetches a page. Returns nothing if it leads to another one, such as the sign-in page.
 * @param {string} url
 * @param {RequestInit} [options]
 * @returns {Promise<Document | undefined>}
 * @throws {Error} with the server's explanation, and its status as the cause
 */
async function load(url, options = {}) {
  const response = await fetch(url, { ...options, headers: { "x-console-script": "1" } }).catch(() => {
    const outcome = options.method ? "The change may still have been applied." : "The page shows earlier data.";
    throw new Error(`The broker does not respond. ${outcome}`);
  });
  if (response.status === 204) {
    const target = response.headers.get("location") ?? "./";
    // A refresh of one part must return to the whole page after signing in.
    if (options.method) location.assign(target);
    else location.reload();
    return undefined;
  }
  const text = await response.text();
  const page = new DOMParser().parseFromString(text, "text/html");
  if (response.ok) return page;
  const explanation = page.querySelector("div[role=alert]")?.textContent ?? (text || response.statusText);
  throw new Error(explanation, { cause: response.status });
}

/** @type {Map<string, string>} The latest error by source, so that one source's success does not hide another's. */
const errors = new Map();

/**
 * @param {string} message Empty clears the source's error.
 * @param {string} [source]
 */
function reportOffline(message, source = "") {
  const shown = [...errors.set(source, message).values()].find(Boolean) ?? "";
  Object.assign(byId("offline"), { textContent: shown, hidden: !shown });
}

/** @param {HTMLFormElement} form Keeps its input if the server refuses it. */
async function submit(form) {
  const button = form.querySelector("button:not([type])");
  form.querySelector("[role=alert]")?.remove();
  button.disabled = true;
  try {
    await load(form.getAttribute("action"), { method: "POST", body: new URLSearchParams(new FormData(form)) });
  } catch (error) {
    const notice = { className: "notice problem", role: "alert", textContent: error.message };
    (button.closest(".actions") ?? button).before(Object.assign(document.createElement("div"), notice));
    if (error.cause === LOCKOUT_STATUS) form.querySelector("[data-lockout]").hidden = false;
  }
  button.disabled = false;
}

/** @param {HTMLElement} button Names the dialog and the values of its fields. */
function openDialog(button) {
  const dialog = /** @type {HTMLDialogElement} */ (byId(button.dataset.open));
  const values = new URLSearchParams(button.dataset.fill);
  const shown = new URLSearchParams(button.dataset.shown ?? button.dataset.fill);
  dialog.querySelector("form").reset();
  dialog.querySelector("[data-lockout]")?.toggleAttribute("hidden", true);
  dialog.querySelector("[role=alert]")?.remove();
  for (const field of dialog.querySelectorAll("[name]")) {
    // Resetting a form does not reset hidden fields.
    field.dataset.initial ??= field.value;
    field.value = values.get(field.name) ?? field.dataset.initial;
  }
  for (const text of dialog.querySelectorAll("[data-field]")) text.textContent = shown.get(text.dataset.field);
  dialog.showModal();
}

/**
 * Replaces a part's content, unless the user is selecting text or filling in a form there. Keeps the keyboard focus.
 * @param {HTMLElement} part
 * @param {HTMLElement} fresh
 */
function update(part, fresh) {
  const focused = document.activeElement;
  // A click leaves a collapsed selection.
  const isSelected = !getSelection().isCollapsed && getSelection().containsNode(part, true);
  if (isSelected || part.contains(focused.closest("form")) || part.isEqualNode(fresh)) return;
  const equals = () => [...part.querySelectorAll(focused.localName)].filter((one) => one.isEqualNode(focused));
  const index = equals().indexOf(focused);
  part.replaceChildren(...fresh.childNodes);
  equals()[index]?.focus({ preventScroll: true });
}

/**
 * Reloads the parts of the page that come from one URL, while the tab is visible.
 * @param {string} url
 * @param {HTMLElement[]} parts
 */
async function refresh(url, parts) {
  for (let isDue = Boolean(parts[0].dataset.source); ; isDue = !document.hidden) {
    try {
      const page = isDue ? await load(url) : undefined;
      for (const part of page ? parts : []) {
        update(part, page.getElementById(part.id));
        reportOffline("", url);
      }
    } catch (error) {
      reportOffline(error.message, url);
    }
    await sleep(1000 * Number(parts[0].dataset.every));
  }
}

/** Identifies the running call of `scan`; 0 if there is none. */
let currentScan = 0;
let scans = 0;

/** @param {number} id */
function setScan(id) {
  const hasFocus = byId("scan").contains(document.activeElement);
  currentScan = id;
  byId("stop").hidden = !id;
  byId("next")?.toggleAttribute("hidden", Boolean(id));
  byId("scan").ariaBusy = String(Boolean(id));
  if (hasFocus) byId(id ? "stop" : "next")?.focus({ preventScroll: true });
}

/** @param {number} wanted Follows the link to the next records until the table has this many rows. */
async function scan(wanted) {
  const [id, rows, isLive] = [++scans, byId("rows"), byId("scan").dataset.mode === "live"];
  setScan(id);
  while (currentScan === id && byId("next") && rows.children.length < wanted) {
    const limit = isLive ? "" : `&rows=${wanted - rows.children.length}`;
    const page = await load(byId("next").getAttribute("href") + limit).catch((error) => reportOffline(error.message));
    if (currentScan !== id) return;
    if (page) {
      reportOffline("");
      rows[isLive ? "prepend" : "append"](...page.getElementById("rows").children);
      while (isLive && rows.children.length > MAX_LIVE_ROWS) rows.lastElementChild.remove();
      // The Stop button stays, so that it keeps the keyboard focus.
      page.getElementById("stop").remove();
      byId("scan").querySelectorAll(":scope > :not(#stop)").forEach((old) => old.remove());
      byId("stop").before(...page.getElementById("scan").children);
      setScan(id);
    } else if (!isLive) break;
    if (isLive) await sleep(LIVE_INTERVAL_MS);
  }
  if (currentScan === id) setScan(0);
}

/** @param {number} shown The rows that do not count towards the next page. */
function continueScan(shown) {
  const { mode, page } = byId("scan").dataset;
  scan(mode === "live" ? Infinity : shown + Number(page));
}

function toggleTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("millrace-theme", root.dataset.theme);
}

document.addEventListener("click", (event) => {
  const target = event.target.closest("button, a");
  if (target?.dataset.open) openDialog(target);
  else if (target?.hasAttribute("data-close")) target.closest("dialog").close();
  else if (target?.id === "theme") toggleTheme();
  else if (target?.id === "stop") setScan(0);
  else if (target?.id === "next" && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    continueScan(byId("rows").children.length);
  }
});

document.addEventListener("submit", (event) => {
  if (event.target.getAttribute("method") !== "post") return;
  event.preventDefault();
  submit(event.target);
});

document.addEventListener("change", ({ target }) => {
  if (target.hasAttribute("data-submit")) target.form.requestSubmit();
});

let previousKey = "";
document.addEventListener("keydown", (event) => {
  if (event.target.closest("input, textarea, select, dialog") || event.ctrlKey || event.metaKey || event.altKey) return;
  const link = previousKey === "g" && [...document.querySelectorAll("[data-key]")].find((a) => a.dataset.key === event.key);
  const search = event.key === "/" && document.querySelector("[type=search]");
  previousKey = event.key;
  if (link) link.click();
  if (search) {
    event.preventDefault();
    search.focus();
  }
});

const here = new URL(location.href);
if (here.searchParams.has("done")) {
  // A reload or a shared link should not repeat the confirmation.
  here.searchParams.delete("done");
  history.replaceState(null, "", here);
}

const parts = [...document.querySelectorAll("[data-every]")];
for (const source of new Set(parts.map((part) => part.dataset.source))) {
  refresh(source ?? here.href, parts.filter((part) => part.dataset.source === source));
}

if (byId("scan") && byId("scan").dataset.mode !== "list") continueScan(0);

/** @param {HTMLVideoElement} player */
function setUpPlayer(player) {
  // The element does not expose the server's explanation.
  const explain = () =>
    load(player.src).then(
      () => reportOffline("This browser cannot play the stream's codec. Download the clip instead."),
      (error) => reportOffline(error.message),
    );
  player.addEventListener("error", explain);
  player.addEventListener("ended", () => byId("follow").checked && player.load());
  if (player.error) explain();
}

if (byId("player")) setUpPlayer(byId("player"));
