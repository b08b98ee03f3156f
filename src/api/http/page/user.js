
// ---- one user, at all proxies

// An answer about a user is renewed after this time.
const RENEWAL_MS = 2000;
// A search is slow if it takes longer than the wait for a silent proxy.
const SLOW_MS = 4000;

// The last search: its `name`, since when it `waits` for a response, the time of its answer (`at`), and why it has no
// present one (`fault`). A name that was rejected `isFinal`, and not asked for again.
let searched = null;

function search(typed) {
  const name = typed.trim();
  searched = name ? { name } : null;
  blank("why");
  // A browser reads these as steps of the path, however they are encoded.
  if (name === "." || name === "..") Object.assign(searched, { fault: "this is not a login name", isFinal: true });
  renewSearch();
  showSearchState();
}

async function renewSearch() {
  const own = searched;
  if (!own || own.waits || own.isFinal || Date.now() - own.at < RENEWAL_MS) return;
  own.waits = Date.now();
  try {
    const user = await ask(`/api/v1/users/${encodeURIComponent(own.name)}/summary`);
    // Another search has begun meanwhile.
    if (own !== searched) return;
    // A screen reader says the first answer, and not each renewal.
    byId("why").setAttribute("aria-live", own.at ? "off" : "polite");
    showUser(user);
    Object.assign(own, { at: Date.now(), fault: "" });
  } catch (error) {
    if (needsToken(error)) return;
    Object.assign(own, { fault: wordsOf(error), isFinal: error.status < 500 && error.status !== 429 });
  } finally {
    own.waits = 0;
  }
  showSearchState();
}

// Whose answer stands there and of which time, or why there is none.
function showSearchState() {
  const { name, at, waits, fault } = searched ?? {};
  const isSlow = waits && Date.now() - waits > SLOW_MS;
  const problem = fault || (isSlow && "the search is slow") || (at && isOld("status") && whyOld("status"));
  const isStale = Boolean(at && (problem || hasAged(searched)));
  say("why-of", at ? `“${name}”, as of ${clock(at / 1000)}` : "");
  byId("why").classList.toggle("stale", isStale);
  byId("why-state").className = problem ? "fault" : "quiet";
  if (isStale) say("why-state", `This answer is old: ${problem || whyOld("status")}.`);
  else if (problem) say("why-state", `No answer for “${name}”${fault ? "" : " yet"}: ${problem}.`);
  else say("why-state", name && !at ? `Searching for “${name}”…` : "");
}

function showUser(user) {
  const gaps = [
    ...user.unanswered.map((it) => `No response from proxy ${it.director}.`),
    ...user.truncated.map((proxy) => `Proxy ${proxy} has more sessions or failures than these.`),
  ];
  const newestFirst = (rows, time) => rows.toSorted((a, b) => b[time] - a[time]);
  settle(byId("why"),
    element("p", { className: "reason", textContent: user.answer }),
    ...gaps.map((textContent) => keyed("gap", element("p", { className: "fault", textContent }))),
    ...sessionsOf(newestFirst(user.sessions, "since")),
    ...listOf("Failures", newestFirst(user.failures, "last").map(failureRow)),
    ...listOf("Last deliveries", newestFirst(user.deliveries, "at").map(deliveryRow)),
    ...user.places.flatMap(placeOf));
}

byId("why-form").addEventListener("submit", (event) => {
  event.preventDefault();
  search(byId("user").value);
});
byId("user").addEventListener("input", (event) => event.target.value || search(""));

byId("top-users").addEventListener("click", (event) => {
  if (!event.target.matches("button")) return;
  byId("user").value = event.target.textContent;
  byId("user").focus();
  search(event.target.textContent);
});

// A part of the answer, which keeps its nodes while other parts come and go.
const part = (title, content) => [element("h3", { textContent: title }), content].map((node) => keyed(title, node));
const listOf = (title, rows) => (rows.length ? part(title, element("ul", { className: "rows" }, ...rows)) : []);

function placeOf(place) {
  const state = place.current_state ? ` (${place.current_state}, weight ${place.current_vhosts})` : "";
  const pairs = [
    ["now on", place.current ? place.current + state : "nowhere"],
    ["why", place.reason],
    ["hash ring says", place.hashed || "nowhere"],
    ["expires", when(place.expires)],
    ["tag", place.tag || "none"],
    // That count is of this proxy alone, and the list above is of all.
    ...place.extra.filter(([name]) => name !== "failed logins")
      // The API keeps the word that scripts know.
      .map(([name, value]) => [name, name === "decided by" ? value.replace(/\bdirector$/, "proxy") : value]),
  ];
  if (place.attack) {
    const { since, guesses, client } = place.attack;
    pairs.unshift(["under attack", `since ${when(since)}: ${guesses} wrong passwords, the last from ${client}`]);
  }
  const terms = pairs.flatMap(([name, value]) => [element("dt", { textContent: name }), element("dd", { textContent: value })]);
  return part(place.tag ? `Placement under tag ${place.tag}` : "Placement", element("dl", {}, ...terms));
}

function sessionsOf(sessions) {
  if (!sessions.length) return [];
  const names = ["Client", "Proxy", "Backend", "Since", "Idle", "In", "Out", "TLS"];
  const head = element("tr", {}, ...names.map((textContent) => element("th", { textContent, scope: "col" })));
  const rows = sessions.map((it) => {
    const values = [`${it.client} ${it.protocol}`, it.director, it.backend, clock(it.since), `${number(it.idle_seconds)} s`,
      bytes(it.bytes_to_backend), bytes(it.bytes_to_client), it.tls ? "yes" : "no"];
    return element("tr", {}, ...values.map((textContent) => element("td", { textContent })));
  });
  const table = element("table", { id: "sessions" }, element("thead", {}, head), element("tbody", {}, ...rows));
  return part("Sessions", element("div", { className: "wide" }, table));
}
