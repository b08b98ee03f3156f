"use strict";
// The dashboard: asks this proxy while somebody looks, and draws the answers.
// Everything that comes from the proxy goes into the page as text, never as markup.

// Whether everybody can log in is asked each second, and all else every other time.
const PAUSE_MS = 1000;
// A proxy that hangs takes connections and never answers.
const ANSWER_MS = 3000;
// A question to all proxies waits up to 3 s for a silent one.
const TIER_ANSWER_MS = 8000;
// An answer of this age is old even if no question has failed, as in a tab that was hidden.
const FRESH_MS = 10000;
// What `http_tokens` may hold, also in straight quotes. A browser cannot even send most other characters.
const TOKEN_FORM = /^[!-~]{1,258}$/;
const SAMPLES_MAX = 150;
const EVENTS_MAX = 100;
// Backends that are shown before somebody asks for all; those with problems are the first.
const BACKENDS_AT_FIRST = 16;
const SVG = "http://www.w3.org/2000/svg";

const byId = (id) => document.getElementById(id);
const samples = [];
let bands = [];
let lastSample = 0;
let lastEvent = 0;
// When the proxy's process began, of which the samples and events are.
let started = 0;
let timer = 0;
// What the table of backends is made of.
let known = { backends: [], drains: [] };
let drawing = false;
let hasDrawn = false;

// ---- asking

class Refused extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

// The proxy has not responded, or not in time.
class Silent extends Error {}

// The token was changed or forgotten while the answer was on its way. It must not draw over the door, or open it.
class Outdated extends Error {}

async function ask(path, patience = TIER_ANSWER_MS) {
  const token = sessionStorage.getItem("token");
  try {
    const document = await fetchDocument(path, token, patience);
    if (token === sessionStorage.getItem("token")) return document;
  } catch (error) {
    if (token === sessionStorage.getItem("token")) throw error;
  }
  throw new Outdated();
}

async function fetchDocument(path, token, patience) {
  if (token && !TOKEN_FORM.test(token)) {
    throw new Refused(401, "it has curly quotes, blanks or other characters that no token has, or is too long");
  }
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  const silent = () => Promise.reject(new Silent("this proxy does not respond"));
  const answer = await fetch(path, { headers, cache: "no-store", signal: AbortSignal.timeout(patience) }).catch(silent);
  const text = await answer.text().catch(silent);
  if (answer.ok) return JSON.parse(text);
  // A reverse proxy has error pages of its own.
  const isProblem = answer.headers.get("Content-Type")?.startsWith("application/problem+json");
  throw new Refused(answer.status, isProblem ? JSON.parse(text).detail : `the response has HTTP status ${answer.status}`);
}

// Why a question has no answer, for an operator. A script's own error goes to the console.
function wordsOf(error) {
  if (error instanceof Refused || error instanceof Silent) return error.message;
  console.error(error);
  return "the dashboard cannot read the response: reload the page";
}

// All items of a list that comes in parts.
async function askAll(path, limit = 1000) {
  const items = [];
  let next = "";
  do {
    const part = await ask(`${path}?limit=${limit}${next}`);
    items.push(...part.items);
    next = part.next && `&cursor=${encodeURIComponent(part.next)}`;
  } while (next);
  return items;
}

async function look(isAgain = false) {
  clearTimeout(timer);
  if (isLocked) return;
  byId("leave").hidden = !sessionStorage.getItem("token");
  try {
    const status = await ask("/api/v1/status", ANSWER_MS);
    showLogins(status.logins);
    renewed("status");
    drawVerdict();
    renewSearch();
    hasDrawn = !drawing && !(isAgain && hasDrawn);
    if (hasDrawn) draw(status);
  } catch (error) {
    // What has happened meanwhile is unknown, also when the proxy responds again.
    verdict = null;
    failed("status", error);
  }
  clearTimeout(timer);
  if (!document.hidden) timer = setTimeout(look, PAUSE_MS, true);
}

// Everything else. It may take longer, and the first line does not wait for it.
async function draw(status) {
  drawing = true;
  try {
    drawTier();
    if (status.started !== started) forgetHistory();
    started = status.started;
    const [live, events, backends, ring, drains] = await Promise.all([
      ask(`/api/v1/live?after=${lastSample}`),
      ask(`/api/v1/events?after=${lastEvent}`),
      ask("/api/v1/backends?limit=1000"),
      askAll("/api/v1/ring"),
      askAll("/api/v1/drains"),
    ]);
    showStatus(status, backends.items);
    showRing(ring, status);
    showLive(live);
    showEvents(events);
    showBackends(backends, drains);
    renewed("proxy");
  } catch (error) {
    failed("proxy", error);
  }
  drawing = false;
}

// Another process numbers its events afresh, and has no samples of the time before its start.
function forgetHistory() {
  [samples.length, lastSample, lastEvent] = [0, 0, 0];
  blank("events", "rate", "rate-top", "live-span", "latency");
  byId("rate").setAttribute("aria-label", BLANKS.get("rate").getAttribute("aria-label"));
  drawHeat();
}

// ---- the age of answers

// For `status`, `verdict`, `proxy` (this one's lists) and `tier`: the time of the last answer, and why the question
// after it has failed. A part of the page names its sources in `data-from`.
let sources = {};

const hasAged = (source) => Boolean(source?.fault) || Date.now() - source?.at > FRESH_MS;
const isOld = (name) => hasAged(sources[name]);
const whyOld = (name) => sources[name]?.fault ?? "waiting for this proxy";

function renewed(name) {
  sources[name] = { at: Date.now() };
  showAges();
}

function failed(name, error) {
  if (needsToken(error)) return;
  sources[name] = { at: sources[name]?.at, fault: wordsOf(error) };
  showAges();
}

// Greys out each answer that is not a present one, and says of which time it is.
function showAges() {
  if (isLocked || !sources.status) return;
  byId("main").hidden = false;
  byId("main").className = isOld("status") ? "old" : "";
  for (const part of document.querySelectorAll("[data-from]")) {
    part.classList.toggle("stale", !isOld("status") && part.dataset.from.split(" ").some(isOld));
  }
  const timeOf = (name, figures) => (sources[name].at ? `; ${figures} are of ${clock(sources[name].at / 1000)}` : "");
  const gaps = [["proxy", "backends and events"], ["tier", "figures of the tier"]]
    .filter(([name]) => isOld(name) && !isOld("status"))
    .map(([name, what]) => `No present ${what}: ${whyOld(name)}${timeOf(name, "those in grey")}.`);
  say("gaps", gaps.join(" "));
  const silent = ["status", "proxy"].find(isOld);
  if (silent) pill(sources[silent].fault ? "bad" : "warn", whyOld(silent));
  if (isOld("status")) showNoVerdict(whyOld("status") + timeOf("status", "the figures below"));
  else if (isOld("verdict")) showNoVerdict(`no verdict: ${whyOld("verdict")}`);
  else if (verdict) showVerdict();
  else showAnswer({ kind: "", text: "…" }, "", []);
  showSearchState();
}

// ---- the token

// The page asks for a token, and asks the proxy nothing.
let isLocked = false;
// The places that answers fill, each with its content before the first one.
const BLANKS = new Map([...document.querySelectorAll("[id]:not(select, :has([id]))")]
  .map((place) => [place.id, place.cloneNode(true)]));

function blank(...ids) {
  for (const id of ids) byId(id).replaceChildren(...BLANKS.get(id).cloneNode(true).childNodes);
}

// Whether an error is about the token, and so has no other words. Opens the door if the token is missing or wrong.
function needsToken(error) {
  if (error.status === 401 && !isLocked) openDoor(sessionStorage.getItem("token") ? `Wrong token: ${error.message}.` : "");
  return error.status === 401 || error instanceof Outdated;
}

// Removes the token, and all that it has given access to.
function openDoor(fault) {
  sessionStorage.removeItem("token");
  isLocked = true;
  [sources, verdict, tier, searched, ownReasons, known] = [{}, null, null, null, [], { backends: [], drains: [] }];
  forgetHistory();
  blank(...BLANKS.keys());
  byId("user").value = "";
  byId("main").hidden = true;
  byId("leave").hidden = true;
  byId("commands").close();
  delete byId("commands").dataset.backend;
  document.title = "Homing";
  pill("warn", "token needed");
  say("door-fault", fault);
  if (!byId("door").open) byId("door").showModal();
}

byId("door-form").addEventListener("submit", (event) => {
  event.preventDefault();
  sessionStorage.setItem("token", byId("token").value.trim());
  byId("token").value = "";
  isLocked = false;
  pill("warn", "connecting");
  byId("door").close();
  look();
});
byId("door").addEventListener("cancel", (event) => event.preventDefault());
// A browser closes any dialog at the second Escape.
byId("door").addEventListener("close", () => isLocked && !byId("door").open && byId("door").showModal());
byId("leave").addEventListener("click", () => openDoor(""));

// ---- making elements

function element(name, properties, ...children) {
  const made = document.createElement(name);
  Object.assign(made, properties);
  made.append(...children);
  return made;
}

function drawn(name, attributes, text) {
  const made = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  if (text !== undefined) made.textContent = text;
  return made;
}

// Puts a text in its place. One that is there already stays, with what somebody has selected of it.
function say(id, text) {
  const place = byId(id);
  if (place.textContent !== String(text)) place.textContent = text;
}

// A row that `settle` knows by this key, wherever it moves.
function keyed(key, row) {
  row.dataset.key = key;
  return row;
}

// The key of the row of a list that has the keyboard.
const focusedKey = (id) => document.activeElement?.closest(`#${id} > [data-key]`)?.dataset.key;

// Pairs of a name and a node. Nodes with the same key, or with none, are told apart by their order.
function named(nodes) {
  const counts = new Map();
  return nodes.map((node) => {
    const key = node.dataset?.key ?? "";
    counts.set(key, (counts.get(key) ?? 0) + 1);
    return [`${counts.get(key)} ${key}`, node];
  });
}

// Makes the children of a place what is wanted. What is there already stays, selected or with the keyboard in it.
function settle(place, ...wanted) {
  const focused = document.activeElement;
  const hadFocus = place.contains(focused);
  const own = new Map(named([...place.childNodes]));
  const children = named(wanted).map(([name, fresh]) => {
    const kept = own.get(name);
    if (kept?.nodeName !== fresh.nodeName) return fresh;
    own.delete(name);
    become(kept, fresh);
    return kept;
  });
  for (const gone of own.values()) gone.remove();
  // A node that is moved loses the keyboard and the selection, so the others move around this one.
  const holder = (node) => children.find((child) => child.contains(node));
  const fixed = holder(focused) ?? holder(getSelection().anchorNode);
  let next = place.firstChild;
  for (const child of children) {
    if (child === next || child === fixed) next = child.nextSibling;
    else place.insertBefore(child, next);
  }
  // The keyboard of a row that has gone goes to the list, and never to another row.
  if (hadFocus && !focused.isConnected) place.closest("[tabindex]")?.focus({ preventScroll: true });
}

function become(own, fresh) {
  if (own.isEqualNode(fresh)) return;
  if (own.nodeType === Node.TEXT_NODE) {
    own.data = fresh.data;
    return;
  }
  for (const { name } of [...own.attributes]) if (!fresh.hasAttribute(name)) own.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (own.getAttribute(name) !== value) own.setAttribute(name, value);
  settle(own, ...fresh.childNodes);
}

const number = (value) => Math.round(value).toLocaleString("en");
const rate = (value) => (value > 0 && value < 10 ? value.toFixed(value < 1 ? 2 : 1) : number(value));
const two = (value) => String(Math.floor(value)).padStart(2, "0");

const dayOf = (date) => `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;

// A time of today, or of another day with its date.
function clock(seconds) {
  const date = new Date(seconds * 1000);
  const time = date.toLocaleTimeString("en-GB");
  return dayOf(date) === dayOf(new Date()) ? time : `${dayOf(date)} ${time}`;
}

// Hours and minutes that local time is ahead of UTC.
function zone(date) {
  const ahead = -date.getTimezoneOffset();
  return `${ahead < 0 ? "-" : "+"}${two(Math.abs(ahead) / 60)}:${two(Math.abs(ahead) % 60)}`;
}

// The form of the command line.
function when(seconds) {
  if (!seconds) return "–";
  const date = new Date(seconds * 1000);
  return `${dayOf(date)} ${date.toLocaleTimeString("en-GB")} ${zone(date)}`;
}

// An address with a port, and a host as a link has it.
const hostOf = (address) => (address.includes(":") ? `[${address}]` : address);
const withPort = (item) => `${hostOf(item.address)}:${item.port}`;

function micros(value) {
  const short = (number) => Number(number.toPrecision(3));
  if (value >= 1e6) return `${short(value / 1e6)} s`;
  return value >= 1000 ? `${short(value / 1000)} ms` : `${value} µs`;
}

function pill(kind, text) {
  byId("state").className = `pill ${kind}`;
  say("state", text);
}

// ---- what this proxy sees by itself

let missing = [];
// Shown only while there is no verdict.
let ownReasons = [];

function showLogins(logins) {
  missing = logins.directors_missing;
  ownReasons = logins.reasons;
}

// ---- figures and ring

function showStatus(status, backends) {
  say("version", `version ${status.version} (${status.commit}), since ${when(status.started)}`);
  say("users", number(status.users));
  // A witness serves no mail, but shows the tier that does.
  const hasMail = status.mail_sessions !== null || tier?.proxies.some((proxy) => proxy.serves_mail);
  document.body.className = hasMail ? "" : "without-mail";
  if (isWithoutMail()) say("connections", number(status.connections));
  say("latency-of", latencyOf(status));
  const failing = backends.filter((backend) => backend.state === "up" && failsUsers(backend.condition));
  const up = status.backends - status.backends_down - failing.length;
  say("up", `${number(up)} of ${number(status.backends)}`);
  byId("up").parentElement.classList.toggle("bad", up < status.backends);
  if (status.not_ready === "left") pill("warn", "drained");
  else if (["waiting", "stopping", "refused", "fenced", "isolated"].includes(status.not_ready)) pill("bad", status.not_ready);
  else if (!status.handshaked) pill("bad", "joining the ring");
  else if (status.not_ready === "starting") pill("warn", "starting");
  else if (!status.synced) pill("warn", "ring not synced");
  else pill("good", status.alone ? "serving alone" : "ring synced");
}

const isWithoutMail = () => document.body.className === "without-mail";

// The two kinds of login are timed differently.
function latencyOf(status) {
  const [proxy, lookups] = ["from the password to the backend's OK", "Homing's own part of a lookup"];
  if (status.mail_sessions === null) return `· ${lookups}`;
  return status.connections ? `· ${proxy}, or ${lookups}` : `· ${proxy}`;
}

function nodesOf(items) {
  const nodes = new Map();
  for (const item of items) {
    if (!item.address || item.type === "removed") continue;
    const name = withPort(item);
    const node = nodes.get(name) || { name, sides: [], items: [] };
    node.items.push(item);
    if (item.type) node.sides.push(item.type);
    nodes.set(name, node);
  }
  return [...nodes.values()];
}

function kindOf(node, synced) {
  if (conditionOfProxy(node.name)) return "warn";
  if (missing.includes(node.name) || node.items.some((item) => item.has_left)) return "warn";
  if (node.sides.includes("self")) return synced ? "good" : "warn";
  const status = node.items.map((item) => item.status);
  if (!node.sides.length) return "far";
  return status.every((text) => text === "synced") ? "good" : "warn";
}

function showRing(items, status) {
  const nodes = nodesOf(items);
  const ring = byId("ring");
  const own = Math.max(0, nodes.findIndex((node) => node.sides.includes("self")));
  const at = (index) => {
    const angle = ((index - own) / nodes.length) * 2 * Math.PI - Math.PI / 2;
    return { x: 85 * Math.cos(angle), y: 85 * Math.sin(angle) };
  };
  const shapes = [];
  nodes.forEach((_, index) => {
    if (nodes.length < 2) return;
    const [from, to] = [at(index), at((index + 1) % nodes.length)];
    const beside = (other) => nodes[other].sides.some((side) => side === "left" || side === "right");
    const ours = index === own ? beside((index + 1) % nodes.length)
      : (index + 1) % nodes.length === own && beside(index);
    const kind = ours ? (status.synced ? "good" : "warn") : "far";
    shapes.push(drawn("path", { class: `link ${kind}`, d: `M${from.x} ${from.y}A85 85 0 0 1 ${to.x} ${to.y}` }));
  });
  nodes.forEach((node, index) => {
    const { x, y } = at(index);
    const group = drawn("g", { class: `${kindOf(node, status.synced)} ${index === own ? "self" : ""}` });
    group.append(drawn("title", {}, node.name), drawn("circle", { cx: x, cy: y, r: index === own ? 16 : 13 }));
    shapes.push(group);
  });
  shapes.push(drawn("text", { x: 0, y: 9 }, status.alone ? "alone" : status.synced ? "synced" : "not synced"));
  settle(ring, ...shapes);
  const self = nodes[own];
  say("me", self && !self.name.endsWith(":0") ? self.name : location.host || "this proxy");
  settle(byId("directors"), ...items.map(ringRow));
}

// The other proxies have their pages at the same port as this one.
function pageOf(item) {
  const page = new URL("/", location.href);
  page.hostname = hostOf(item.address);
  return page.href;
}

function ringRow(item) {
  const address = item.address ? withPort(item) : "unknown";
  const isOther = item.address && !["self", "removed"].includes(item.type);
  const name = isOther ? element("a", { href: pageOf(item), textContent: address }) : address;
  const place = missing.includes(address) ? "silent" : item.type || "not a neighbour";
  const ping = item.ping_ms === null || item.type === "self" ? "" : `${item.ping_ms} ms`;
  return keyed(address, element("li", {},
    element("span", { className: "grow" }, name),
    element("span", { className: "quiet", textContent: place }),
    element("span", { textContent: item.status }),
    element("span", { className: "number", textContent: ping }),
    ...(item.has_left ? [element("span", { className: "pill warn", textContent: "drained" })] : [])));
}

// ---- logins and latencies

function showLive(live) {
  bands = live.bands_us;
  samples.push(...live.samples);
  samples.splice(0, samples.length - SAMPLES_MAX);
  const last = samples[samples.length - 1];
  if (!last) return;
  lastSample = last.at;
  if (isWithoutMail()) {
    say("logins", rate(last.logins));
    say("failures", rate(last.failures));
    byId("failures").parentElement.classList.toggle("bad", last.failures > 0);
  }
  say("live-span", `· last ${Math.round((samples.length * live.step) / 6) / 10} min`);
  say("rate-from", `${Math.round((SAMPLES_MAX * live.step) / 60)} min ago`);
  drawRate();
  drawHeat();
  tellLatency();
}

function drawRate() {
  const [width, height] = [600, 146];
  const top = Math.max(1, ...samples.map((sample) => Math.max(sample.logins, sample.failures)));
  const line = (value) => samples.map((sample, index) => {
    const x = width - ((samples.length - 1 - index) / (SAMPLES_MAX - 1)) * width;
    return `${x.toFixed(1)} ${(height - (value(sample) / top) * (height - 8)).toFixed(1)}`;
  });
  const logins = line((sample) => sample.logins);
  const first = logins[0].split(" ")[0];
  say("rate-top", `highest ${rate(top)}`);
  byId("rate").setAttribute("aria-label",
    `Logins a second: now ${rate(samples[samples.length - 1].logins)}, highest ${rate(top)}`);
  byId("rate").replaceChildren(
    drawn("path", { class: "area", d: `M${first} ${height}L${logins.join("L")}L${width} ${height}Z` }),
    drawn("path", { class: "logins", d: `M${logins.join("L")}` }));
  if (samples.some((sample) => sample.failures > 0)) {
    const failed = line((sample) => sample.failures);
    byId("rate").append(drawn("path", { class: "failed", d: `M${failed.join("L")}` }));
  }
}

// One column for each sample, one row for each band; the darker, the more of that sample's logins.
function drawHeat() {
  const canvas = byId("heat");
  const rows = bands.length + 1;
  canvas.width = SAMPLES_MAX;
  canvas.height = rows;
  const pen = canvas.getContext("2d");
  const color = getComputedStyle(document.documentElement).getPropertyValue("--heat");
  samples.forEach((sample, index) => {
    const all = sample.bands.reduce((sum, count) => sum + count, 0);
    sample.bands.forEach((count, band) => {
      if (!count) return;
      const shade = 0.15 + 0.85 * Math.sqrt(count / all);
      pen.fillStyle = `rgba(${color}, ${shade.toFixed(3)})`;
      pen.fillRect(SAMPLES_MAX - samples.length + index, rows - 1 - band, 1, 1);
    });
  });
  if (byId("bands").childElementCount !== rows) {
    const label = (text) => element("li", { textContent: text });
    byId("bands").replaceChildren(...bands.map((end) => label(`≤ ${micros(end)}`)), label("more"));
  }
}

function tellLatency() {
  const sums = bands.concat([0]).map((_, band) => samples.reduce((sum, it) => sum + it.bands[band], 0));
  const all = sums.reduce((sum, count) => sum + count, 0);
  if (!all) {
    const isEarly = samples.some((sample) => sample.logins > 0);
    say("latency", isEarly ? "The last logins have not been measured yet." : "Nobody has logged in during this time.");
    return;
  }
  const below = (share) => {
    let seen = 0;
    const band = sums.findIndex((count) => (seen += count) >= share * all);
    return band < bands.length ? `within ${micros(bands[band])}` : `in more than ${micros(bands[bands.length - 1])}`;
  };
  byId("latency").textContent =
    `${number(all)} logins: median ${below(0.5)}, 99th percentile ${below(0.99)}.`;
}

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => samples.length && drawHeat());
