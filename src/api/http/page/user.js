
// ---- one user, at all proxies

async function search(name) {
  try {
    const user = await ask(`/api/v1/users/${encodeURIComponent(name)}/summary`);
    const missing = user.unanswered.map((it) =>
      element("p", { className: "fault", textContent: `No response from proxy ${it.director}.` }));
    byId("why").replaceChildren(
      element("p", { className: "reason", textContent: user.answer }),
      ...missing,
      ...sessionsOf(user.sessions),
      ...listOf("Failures", user.failures.map(failureRow)),
      ...listOf("Last deliveries", user.deliveries.sort((a, b) => b.at - a.at).map(deliveryRow)),
      ...user.places.flatMap(placeOf));
  } catch (error) {
    if (error instanceof Outdated) return;
    if (error.status === 401) return openDoor(error.message);
    byId("why").replaceChildren(element("p", { className: "fault", textContent: error.message }));
  }
}

byId("why-form").addEventListener("submit", (event) => {
  event.preventDefault();
  search(byId("user").value);
});

byId("top-users").addEventListener("click", (event) => {
  if (!event.target.matches("button")) return;
  byId("user").value = event.target.textContent;
  byId("user").focus();
  search(event.target.textContent);
});

const heading = (textContent) => element("h3", { textContent });
const listOf = (title, rows) => (rows.length ? [heading(title), element("ul", { className: "rows" }, ...rows)] : []);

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
  return [heading("Placement"), element("dl", {}, ...terms)];
}

function sessionsOf(sessions) {
  if (!sessions.length) return [];
  const names = ["Client", "Proxy", "Backend", "Since", "Idle", "In", "Out", "TLS"];
  const head = element("tr", {}, ...names.map((textContent) => element("th", { textContent, scope: "col" })));
  const rows = sessions.map((it) => {
    const values = [`${it.client} ${it.protocol}`, it.director, it.backend, when(it.since), `${number(it.idle_seconds)} s`,
      bytes(it.bytes_to_backend), bytes(it.bytes_to_client), it.tls ? "yes" : "no"];
    return element("tr", {}, ...values.map((textContent) => element("td", { textContent })));
  });
  const table = element("table", { id: "sessions" }, element("thead", {}, head), element("tbody", {}, ...rows));
  return [heading("Sessions"), element("div", { className: "wide" }, table)];
}
