
// ---- what all proxies say

// Rows of each list.
const ROWS_SHOWN = 10;
// Each column of traffic: its title, its class, and its text for sessions and rates. Narrow screens drop the minor ones.
const TRAFFIC = [
  ["Sessions", "sessions", (sessions) => number(sessions)],
  ["Logins/s", "", (_, rates) => rate(rates.logins)],
  ["Failed/s", "minor", (_, rates) => rate(rates.failures)],
  ["Mails/s", "minor", (_, rates) => rate(rates.deliveries)],
  ["In/s", "minor", (_, rates) => bytes(rates.bytes_to_backend)],
  ["Out/s", "", (_, rates) => bytes(rates.bytes_to_client)],
];
const NO_TRAFFIC = {
  sessions: 0,
  per_second: { logins: 0, failures: 0, deliveries: 0, bytes_to_backend: 0, bytes_to_client: 0 },
};

// The last report of the tier.
let tier = null;
let isAskingTier = false;

function bytes(value) {
  const [size, unit] = [[1e9, "GB"], [1e6, "MB"], [1e3, "kB"]].find(([size]) => value >= size) ?? [1, "B"];
  return `${(value / size).toFixed(size > 1 && value < 10 * size ? 1 : 0)} ${unit}`;
}

const trafficCells = (traffic) => TRAFFIC.map(([, kind, text]) => element("td", {
  className: `number traffic mail ${kind}`,
  textContent: traffic ? text(traffic.sessions, traffic.per_second) : "–",
}));

for (const head of document.querySelectorAll("[data-traffic-before]")) {
  const next = head.children[head.dataset.trafficBefore] ?? null;
  for (const [textContent, kind] of TRAFFIC) {
    head.insertBefore(element("th", { scope: "col", className: `number traffic mail ${kind}`, textContent }), next);
  }
}

// A proxy that does not answer delays this by up to 3 s, so nothing else waits for it.
async function drawTier() {
  if (isAskingTier) return;
  isAskingTier = true;
  try {
    const [report, attacks, bans, suspensions] = await Promise.all([
      ask("/api/v1/tier"),
      ...["attacks", "bans", "suspensions"].map((list) => ask(`/api/v1/${list}?newest=true&limit=${ROWS_SHOWN}`)),
    ]);
    tier = report;
    showTier();
    showList("attacks", attacks.items.map(attackRow), attacks.total);
    showList("bans", bans.items.map(banRow), bans.total);
    showList("suspensions", suspensions.items.map(suspensionRow), suspensions.total);
    renewed("tier");
  } catch (error) {
    failed("tier", error);
  }
  isAskingTier = false;
}

const note = (textContent) => element("li", {}, element("span", { className: "grow", textContent }));

function showTier() {
  showTierFigures();
  showTierNotes();
  settle(byId("proxies"), ...tier.unanswered.map(silentProxyRow), ...tier.proxies.map(proxyRow));
  showConsumers();
  byId("failed").hidden = !tier.failures.length;
  showList("failed-logins", tier.failures.slice(0, 2 * ROWS_SHOWN).map(failureRow), tier.failures_total,
    " that the proxies remember");
  byId("delivered-card").hidden = !tier.deliveries.length;
  const delivered = `The newest ${ROWS_SHOWN}. The running proxies have delivered ${number(tier.traffic.total.deliveries)}.`;
  settle(byId("deliveries"), ...tier.deliveries.slice(0, ROWS_SHOWN).map(deliveryRow),
    ...lastLine(tier.deliveries.length > ROWS_SHOWN && delivered));
  showCertificates();
}

function showTierFigures() {
  if (isWithoutMail()) return;
  const rates = tier.traffic.per_second;
  say("mail-sessions", number(tier.traffic.sessions));
  say("connections", number(tier.proxies.reduce((sum, proxy) => sum + proxy.connections, 0)));
  say("logins", rate(rates.logins));
  say("failures", rate(rates.failures));
  say("delivered", rate(rates.deliveries));
  say("bandwidth", bytes(rates.bytes_to_backend + rates.bytes_to_client));
}

function showTierNotes() {
  settle(byId("tier-notes"), ...[
    ...tier.warnings,
    ...tier.truncated.map((proxy) => `The response of proxy ${proxy} has no room for all backends or certificates.`),
  ].map(note));
}

const smallPrint = (textContent) => element("span", { className: "quiet progress", textContent });

function proxyRow(proxy) {
  const kind = { serving: "good", fenced: "bad" }[proxy.state] ?? "warn";
  const canStop = !proxy.stop_obstacles.length;
  const about = [proxy.proxy === tier.asked && "this proxy", `version ${proxy.version}`].filter(Boolean).join(", ");
  return keyed(proxy.proxy, element("tr", {},
    element("td", {}, proxy.proxy, smallPrint(about)),
    element("td", {}, ...statePills(kind, proxy.state, conditionOfProxy(proxy.proxy))),
    ...trafficCells(proxy.serves_dovecot && !proxy.serves_mail ? null : proxy.traffic),
    element("td", {}, canStop ? "yes" : "no", smallPrint(proxy.stop_obstacles.join("; ")))));
}

function silentProxyRow(proxy) {
  const since = proxy.unreachable_since;
  const state = since ? "unreachable" : proxy.reason === "unsupported" ? "Dovecot" : "no response";
  return keyed(proxy.proxy, element("tr", {},
    element("td", {}, proxy.proxy),
    element("td", {}, element("span", { className: `pill ${since ? "bad" : "warn"}`, textContent: state }),
      smallPrint(since ? `since ${when(since)}` : "")),
    ...trafficCells(null),
    element("td", { textContent: "–" })));
}

function showConsumers() {
  const weight = {
    bytes: (it) => it.per_second.bytes_to_backend + it.per_second.bytes_to_client,
    sessions: (it) => it.sessions,
    logins: (it) => it.per_second.logins + it.per_second.failures,
  }[byId("top-measure").value];
  const show = (id, consumers, nameOf) => {
    const heaviest = [...consumers].sort((a, b) => weight(b) - weight(a)).slice(0, ROWS_SHOWN);
    const names = heaviest.map((it) => it.name);
    // The row with the keyboard stays at the end until the keyboard leaves it.
    const focused = focusedKey(id);
    if (focused && !names.includes(focused)) names.push(focused);
    settle(byId(id), ...names.map((name) => {
      const consumer = consumers.find((it) => it.name === name);
      const nameCell = element("td", {}, nameOf(consumer?.network ?? name));
      return keyed(name, element("tr", {}, nameCell, ...trafficCells(consumer)));
    }));
  };
  show("top-users", tier.users, (textContent) => element("button", { type: "button", textContent }));
  show("top-clients", tier.clients, (address) => address);
}

byId("top-measure").addEventListener("change", () => tier && showConsumers());

// A line of a list: when, who, what, and details.
function listRow(at, who, what, details) {
  return element("li", {},
    element("time", { textContent: clock(at), title: when(at) }),
    element("b", { textContent: who }),
    element("span", { className: "grow", textContent: what }),
    element("span", { className: "quiet", textContent: details.filter(Boolean).join(", ") }));
}

function failureRow(it) {
  const way = [it.protocol, it.client && `from ${it.client}`, `at ${it.director}`, it.backend && `to ${it.backend}`];
  const row = listRow(it.last, it.user, it.text, [it.count > 1 && `${number(it.count)} times`, way.filter(Boolean).join(" ")]);
  row.title = it.detail;
  return row;
}

const deliveryRow = (it) =>
  listRow(it.at, it.user, `${it.result}: ${it.detail}`, [`from ${it.client} at ${it.director} to ${it.backend ?? "no backend"}`]);
const attackRow = (it) => listRow(it.last, it.user, `${number(it.guesses)} wrong passwords`, [`the last from ${it.client}`]);
const banRow = (it) => listRow(it.since, it.network, it.why, [`${number(Math.ceil(it.seconds_left / 60))} min left`]);
const suspensionRow = (it) => listRow(it.since, it.user, it.why, []);

// What a list says below its rows, if anything.
const lastLine = (textContent) => (textContent ? [element("li", { className: "quiet", textContent })] : []);

// `rows`: the newest of `total`.
function showList(id, rows, total, ofWhat = "") {
  const remark = total > rows.length ? `The newest ${rows.length} of ${number(total)}${ofWhat}.` : !total && "None.";
  settle(byId(id), ...rows, ...lastLine(remark));
}

// A certificate that several proxies have stands once.
function showCertificates() {
  const all = new Map();
  for (const { proxy, certificates } of tier.proxies) {
    for (const certificate of certificates) {
      const key = JSON.stringify(certificate);
      all.set(key, { ...certificate, proxies: [...(all.get(key)?.proxies ?? []), proxy] });
    }
  }
  byId("certificates-card").hidden = !all.size;
  const soonest = [...all.values()].sort((a, b) => a.expires - b.expires).slice(0, ROWS_SHOWN);
  settle(byId("certificates"), ...soonest.map((it) => {
    const days = Math.floor((it.expires - Date.now() / 1000) / 86400);
    const isOverdue = it.has_unreadable_dates ||
      it.renew_by <= Date.now() / 1000;
    const left = it.has_unreadable_dates ? "unreadable dates" : `${number(days)} days`;
    const kind = it.impact === "none" ? "" : days < 0 ? "bad" : isOverdue ? "warn" : "good";
    const more = it.servers.length > 1 ? ` and ${it.servers.length - 1} more` : "";
    const file = it.hidden_by ? `${it.file} (hidden by ${it.hidden_by})` : it.file;
    const place = it.servers.length ? `${it.purpose} ${it.servers[0]}${more}, seen` : file;
    const where = it.proxies.length === tier.proxies.length ? "all proxies" : it.proxies.join(", ");
    return element("li", {},
      element("span", { className: `pill ${kind}`, textContent: days < 0 ? "expired" : left }),
      element("b", { textContent: it.names.join(", ") || it.purpose }),
      element("span", { className: "grow", textContent: `expires ${when(it.expires)}` }),
      element("span", { className: "quiet", textContent: `${place} at ${where}` }));
  }), ...lastLine(all.size > soonest.length && `The ${soonest.length} of ${number(all.size)} that expire first.`));
}
