
// ---- the verdict on the tier

const ANSWERS = {
  yes: { kind: "good", text: "yes" },
  at_risk: { kind: "warn", text: "yes, but at risk" },
  partly: { kind: "bad", text: "partly" },
  no: { kind: "bad", text: "no" },
};
// Further findings stand below the backends, which they would push off the screen.
const FINDINGS_ON_TOP = 2;

// The last verdict; null while there is none.
let verdict = null;
let isAskingVerdict = false;

// The proxy waits up to 3 s for a silent one, so nothing else waits for this.
async function drawVerdict() {
  if (isAskingVerdict) return;
  isAskingVerdict = true;
  try {
    verdict = await ask("/api/v1/verdict");
    renewed("verdict");
  } catch (error) {
    failed("verdict", error);
  }
  isAskingVerdict = false;
}

function showVerdict() {
  const rows = verdict.findings.map(findingRow);
  // The notes of this proxy come last.
  const ofTier = verdict.findings.filter((finding) => !isOwnNote(finding)).length;
  const further = rows.splice(Math.min(ofTier, FINDINGS_ON_TOP));
  const unknown = verdict.unknown_proxies.map(({ proxy }) => proxy).join(", ");
  const remarks = [
    verdict.affected_users && `${usersText(verdict.affected_users)} affected`,
    verdict.since && `since ${when(verdict.since)}`,
    further.length && `${number(further.length)} more under Notes`,
    unknown && `unknown: proxy ${unknown}`,
  ];
  showAnswer(ANSWERS[verdict.answer], remarks.filter(Boolean).join(" · "), rows);
  settle(byId("further-findings"), ...further);
}

function showNoVerdict(why) {
  showAnswer({ kind: "bad", text: "unknown" }, "", [note(why)]);
  settle(byId("further-findings"),
    ...ownReasons.map((reason) => noteWithCommand(`At this proxy: ${reason.message}`, reason.next_command)));
}

function showAnswer({ kind, text }, extent, rows) {
  byId("can").className = `card can ${kind}`;
  byId("everybody").className = `pill ${kind}`;
  say("everybody", text);
  say("extent", extent);
  settle(byId("findings"), ...rows);
  // A hidden tab asks nothing, which is no fault of the proxy.
  if (document.hidden && isOld("status")) document.title = "paused · Homing";
  else document.title = kind === "good" ? "Homing" : `${text} · Homing`;
}

const usersText = (count) => `${number(count)} ${count === 1 ? "user" : "users"}`;

const isOwnNote = (finding) => ["note", "transient"].includes(finding.cause);

function findingRow(finding) {
  const users = finding.affected_users ? `; ${usersText(finding.affected_users)}` : "";
  const place = isOwnNote(finding) ? "At this proxy: " : "";
  return noteWithCommand(place + finding.text + users, finding.next_command);
}

const noteWithCommand = (text, command) => element("li", {},
  element("span", { className: "grow", textContent: text }),
  element("code", { className: "quiet", textContent: command }));

const conditionOfProxy = (name) =>
  (isOld("verdict") ? undefined : verdict?.proxies.find((condition) => condition.name === name));
const failsUsers = (condition) => ANSWERS[condition?.answer]?.kind === "bad";

// The state of a backend or proxy. A fault takes the place of a green state, and stands below any other.
function statePills(kind, state, condition) {
  const pillOf = (kind, textContent) => element("span", { className: `pill ${kind}`, textContent });
  if (!condition || condition.label === state) return [pillOf(kind, state)];
  const fault = pillOf(ANSWERS[condition.answer].kind, condition.label);
  return kind === "good" ? [fault] : [pillOf(kind, state), element("br", {}), fault];
}
