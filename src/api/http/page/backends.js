
// ---- events and backends

function showEvents(happened) {
  if (happened.last < lastEvent) {
    // The proxy has been started again.
    return forgetHistory();
  }
  if (!happened.items.length) return;
  if (!lastEvent) byId("events").replaceChildren();
  lastEvent = happened.last;
  say("zone", `· times at ${zone(new Date())}`);
  for (const event of happened.items) {
    // The level is a colour, which not everybody sees.
    const level = element("span", { className: "unseen", textContent: event.level === "info" ? "" : `${event.level}: ` });
    // One that has happened again takes the place of its line.
    byId("events").querySelector(`[data-first="${event.first}"]`)?.remove();
    const times = event.count > 1 ? `${number(event.count)} times since ${clock(event.at)}` : "";
    const line = element("li", { className: event.level },
      element("time", { textContent: clock(event.until), title: when(event.until) }),
      element("span", { className: "grow" }, level, event.text),
      element("span", { className: "quiet", textContent: times }));
    line.dataset.first = event.first;
    byId("events").prepend(line);
  }
  if (byId("events").childElementCount <= EVENTS_MAX) return;
  const newest = [...byId("events").querySelectorAll("[data-first]")];
  for (const line of byId("events").querySelectorAll(":scope > :not([data-first])")) line.remove();
  for (const line of newest.slice(EVENTS_MAX)) line.remove();
  byId("events").append(...lastLine(`The newest ${EVENTS_MAX}. \`homing events\` has more.`));
}

const hasFailedOver = (item) => ["active-standby", "inactive-primary"].includes(item.role);
const isUnfenced = (item) => ["fence-pending", "fence-failed"].includes(item.health?.decision);
const isProblem = (item) => Boolean(item.condition) ||
  hasFailedOver(item) || isUnfenced(item) || item.state !== "up" || !item.vhosts || Boolean(item.health?.failing.length);

// A named backend has its name as its address. Those come behind the others, in the order of their names.
const isNamed = (item) => item.address === item.name;
const byName = (a, b) =>
  isNamed(a) && isNamed(b) ? a.name.localeCompare(b.name, "en", { numeric: true }) : isNamed(a) - isNamed(b);
const locatorOf = (item) =>
  isNamed(item) ? element("span", { className: "quiet progress", textContent: item.locator ?? "no address" }) : "";

function showBackends(list, drains) {
  const backends = [...list.items].sort((a, b) =>
    failsUsers(b.condition) - failsUsers(a.condition) || isProblem(b) - isProblem(a) || byName(a, b));
  known = { backends, drains };
  const isWhole = byId("backends-all").getAttribute("aria-expanded") === "true";
  const problems = backends.filter(isProblem).length;
  // The row with the keyboard stays, and so does the row to which the keyboard returns from the commands.
  const inUse = byId("commands").open ? byId("commands").dataset.backend : focusedKey("backends");
  const shown = backends.filter((item, at) => isWhole || at < BACKENDS_AT_FIRST || item.address === inUse);
  settle(byId("backends"), ...shown.map(backendRow));
  if (byId("commands").open) showCommands();
  const verb = problems === 1 ? "needs" : "need";
  say("backends-problems", problems ? `· ${number(problems)} of ${number(backends.length)} ${verb} attention` : "");
  byId("backends-all").hidden = backends.length <= BACKENDS_AT_FIRST;
  say("backends-all", isWhole ? `Show ${BACKENDS_AT_FIRST}` : `Show all ${number(backends.length)}`);
  byId("health-column").hidden = !backends.some((item) => item.health || summaryOf(item)?.login_p99_us);
  byId("backends").parentElement.className = byId("health-column").hidden ? "unchecked" : "";
  say("backends-more", list.next ? "There are more; the first 1000 are known here." : "");
}

byId("backends-all").addEventListener("click", (event) => {
  const isWhole = event.target.getAttribute("aria-expanded") === "true";
  event.target.setAttribute("aria-expanded", String(!isWhole));
  look();
});

// A backend that is down keeps its drain, but that is no longer its state.
const drainOf = (item) => (item.state === "up" ? known.drains.find((it) => it.address === item.address) : undefined);

// The states of a drain in an operator's words, with the reason where users leave slowly or not at all.
const DRAIN_STATES = {
  draining: { state: "draining" },
  full: { state: "draining", why: "slowed by the limit on parallel moves" },
  ending: { state: "draining", why: "the last sessions are ending" },
  done: { state: "drained" },
  unsynced: { state: "drain paused", why: "the ring is not synced" },
  nowhere: { state: "drain paused", why: "no other backend can take its users" },
  waiting: { state: "drain paused", why: "the proxy that runs the drain does not respond" },
};

// The report of the tier, unless it is old. Rows of backends must not mix it with present figures.
const presentTier = () => (isOld("tier") ? null : tier);

// What all proxies say of a backend.
const summaryOf = (item) => presentTier()?.backends.find((it) => it.backend === item.address);

// How many users have left, until when the rest will, and who has begun the drain.
function progressOf(drain) {
  if (!drain) return "";
  const ends = Date.now() / 1000 + drain.users_left / drain.rate;
  const parts = [`${number(drain.users_moved)} of ${number(drain.users_moved + drain.users_left)} moved`];
  if (drain.state === "draining") parts.push(`${number(drain.rate)} a second, until about ${clock(ends)}`);
  if (DRAIN_STATES[drain.state].why) parts.push(DRAIN_STATES[drain.state].why);
  const operator = summaryOf(drain)?.drained_by;
  if (operator) parts.push(`by ${operator}`);
  return smallPrint(parts.join(", "));
}

// Who has taken a backend down, and when.
function downBy(item) {
  if (item.state === "up") return "";
  const disabled = item.health?.set_by === "health" ? null : summaryOf(item)?.disabled;
  if (disabled) return smallPrint(`disabled by ${disabled.by}, ${clock(disabled.at)}`);
  return item.state_changed ? smallPrint(`since ${clock(item.state_changed)}`) : "";
}

// What a backend is in a tag with a standby.
function roleOf(item) {
  const texts = { "active-standby": "standby, serves the tag", "inactive-primary": "primary, no users until failback" };
  return item.role ? element("span", { className: "quiet progress", textContent: texts[item.role] || item.role }) : "";
}

const FAILING_CHECKS = { answer: "at_risk", label: "checks fail" };

function backendRow(item) {
  const drain = drainOf(item);
  const state = drain ? DRAIN_STATES[drain.state].state : item.state;
  const kind = drain ? "warn" : item.state === "up" ? "good" : "bad";
  // A phone has no room for the column of the checks.
  const condition = item.condition ?? (kind === "good" && item.health?.state === "down" ? FAILING_CHECKS : null);
  const affected = condition?.affected_users ? smallPrint(`${usersText(condition.affected_users)} affected`) : "";
  const more = element("button", { type: "button", className: "plain", textContent: "⋯", title: "Commands" });
  more.setAttribute("aria-label", `Commands for ${item.address}`);
  const row = element("tr", { className: failsUsers(condition) || item.state !== "up" ? "broken" : "" },
    element("td", {}, item.address, locatorOf(item)),
    element("td", { className: "tag", textContent: item.tag || "–" }),
    element("td", {}, ...statePills(kind, state, condition), affected, roleOf(item), downBy(item), progressOf(drain)),
    element("td", { className: "health" }, ...healthOf(item.health), loginTook(item)),
    element("td", { className: "number", textContent: number(item.vhosts) }),
    element("td", { className: "number", textContent: number(item.users) }),
    ...trafficCells(presentTier() && (summaryOf(item)?.traffic ?? NO_TRAFFIC)),
    element("td", { className: "balance" }, ...balanceOf(item)),
    element("td", { className: "number" }, more));
  return keyed(item.address, row);
}

// Users against what the weight gives the backend: in words, and as a bar to the left or right of a line.
function balanceOf(item) {
  if (!item.users_by_weight) return [element("span", { textContent: "–" })];
  const off = Math.round((item.users / item.users_by_weight - 1) * 100);
  const length = Math.min(Math.abs(off), 50);
  const bar = drawn("svg", { viewBox: "0 0 100 10", preserveAspectRatio: "none", "aria-hidden": "true" });
  bar.append(drawn("rect", { x: off < 0 ? 50 - length : 50, y: 1, width: length, height: 8 }),
    drawn("line", { x1: 50, x2: 50, y1: 0, y2: 10 }));
  return [element("span", { textContent: `${off > 0 ? "+" : ""}${off} %` }), bar];
}

// How long logins take there, at the proxy that sees it slowest.
function loginTook(item) {
  const p99 = summaryOf(item)?.login_p99_us;
  const text = p99 ? `logins: p99 ${micros(p99)}` : "";
  return element("span", { className: "quiet login-time", textContent: text });
}

// What the checks of this proxy say, and what the proxies have decided about the backend.
function healthOf(health) {
  if (!health) return ["–"];
  const [kind, text] = { up: ["good", "passes"], down: ["bad", "fails"] }[health.state] || ["warn", "unknown"];
  const why = health.decision === "in-service" ? health.failing : [health.reason, ...health.failing];
  // A check that never connects has no time.
  const title = health.took_us ? `in ${micros(health.took_us)}, p99 ${micros(health.took_p99_us)}` : "";
  return [
    element("span", { className: `pill ${kind}`, textContent: text, title }),
    element("span", { className: "quiet", textContent: why.join("; ") }),
  ];
}

// ---- commands of a backend

// The commands for a backend whose tag has a standby.
function pairCommands(item, back) {
  const commands = item.state === "up" ? [] : [[back, "marks it as up"]];
  // The tag is any text, and the command is pasted into a shell.
  const tag = /^\w[\w.-]*$/.test(item.tag) ? item.tag : `-- '${item.tag.replaceAll("'", "'\\''")}'`;
  if (hasFailedOver(item)) {
    commands.push([`homing failback ${tag}`, "gives the tag back to its primaries; their copy must be current"]);
  } else if (item.role === "primary" && item.state === "up") {
    commands.push([`homing backend disable ${item.address}`, "fails the tag over to its standby, if no other primary is up"]);
  }
  return commands;
}

// Pairs of a command and what it does, for the state that the backend is in.
function commandsFor(item, drain) {
  const ip = item.address;
  const back = `homing backend enable ${ip}`;
  const show = isWithoutMail() ? [`homing map ${ip}`, "shows its users"] : [`homing user sessions --backend ${ip}`, "shows its sessions"];
  if (drain) {
    const faster = drain.rate * 2;
    return [
      [`homing backend drain ${ip} --rate ${faster}`, `moves ${faster} users a second, instead of ${drain.rate}`],
      [back, "ends the drain, and restores its weight"],
      show,
    ];
  }
  if (isUnfenced(item)) {
    return [
      ["homing backend health", "shows why it is not fenced"],
      [`homing backend health overrule ${ip}`, "moves its users without the fence command; stop the backend first"],
      show,
    ];
  }
  if (item.role) return [...pairCommands(item, back), show];
  if (item.state !== "up") {
    return [
      [back, "puts it back into service"],
      [`homing backend rebalance ${ip} --now`, "moves its users to other backends at once"],
      ...(item.health ? [["homing backend health", "shows its checks, and who has taken it down"]] : []),
      show,
    ];
  }
  return [
    [`homing backend drain ${ip} --within 1h`, "moves its users gracefully, and gives it no new ones"],
    [`homing backend disable ${ip}`, "takes it out of service, and moves its users at once"],
    show,
  ];
}

// The commands follow the backend's state while their dialog is open.
function showCommands() {
  const item = known.backends.find((it) => it.address === byId("commands").dataset.backend);
  if (!item) return byId("commands").close();
  say("commands-title", `Backend ${item.address}`);
  const commands = commandsFor(item, drainOf(item));
  if (item.condition) commands.unshift([`homing backend show ${item.address}`, "shows its fault, and its last failures"]);
  settle(byId("commands-list"), ...commands.map(([command, what]) => {
    const copy = element("button", { type: "button", textContent: "Copy" });
    copy.setAttribute("aria-label", `Copy ${command}`);
    return keyed(command, element("li", {}, element("code", { textContent: command }), copy,
      element("span", { className: "quiet", textContent: what })));
  }));
}

byId("backends").addEventListener("click", (event) => {
  const row = event.target.closest("button")?.closest("tr");
  if (!row) return;
  byId("commands").dataset.backend = row.dataset.key;
  say("copied", "");
  showCommands();
  byId("commands").showModal();
});

byId("commands-list").addEventListener("click", async (event) => {
  const code = event.target.closest("button")?.parentElement.querySelector("code");
  if (!code) return;
  try {
    await navigator.clipboard.writeText(code.textContent);
    say("copied", `Copied: ${code.textContent}`);
  } catch {
    // Browsers give the clipboard only to pages that came by TLS.
    getSelection().selectAllChildren(code);
    say("copied", "Selected: copy it with the keyboard or the menu.");
  }
});

// ---- the start: everything above is there

document.addEventListener("visibilitychange", () => {
  showAges();
  if (document.hidden) clearTimeout(timer);
  else look();
});
setInterval(showAges, PAUSE_MS);
look();
