"""The case `upgrade` of benches/proxies.py: what the sessions of Homing notice of SIGUSR2. loadgen measures it."""

import ctypes
import json
import os
import pathlib
import re
import select
import signal
import statistics
import subprocess
import sys
from typing import Any

import figures
import proxy_rig
from proxy_rig import Running, Target

HEADING = "## An upgrade under load"
SESSIONS = 9000
# Every 30th session is chatty, with this many seconds between two NOOPs.
CHATTY, EVERY = 30, 0.02
# The first half is the control, and the upgrade begins the second.
WATCH_SECONDS = 8
# Logins a second. Each source address stays below the 50 logins at a time that Homing allows it.
RATE, SOURCES = 2000, 16
PAUSE_LIMIT_MS = 100
PR_SET_CHILD_SUBREAPER = 36
# Waits a minute at most for the end of the old process. That is a zombie then, because this script reaps it later.
UPGRADE = ("kill -USR2 {pid}; for _ in $(seq 600); do grep -q '^State:.[^Z]' /proc/{pid}/status || exit 0; sleep 0.1; "
           "done; exit 1")
TIME_LIMIT = 150

Result = dict[str, Any]


def watch(proxy: Running, loadgen: pathlib.Path, sessions: int) -> Result:
    """Logs the clients in, upgrades the proxy, and returns what loadgen says about the sessions."""
    result = proxy.folder / "result.json"
    options = {"connections": sessions, "storm": sessions / RATE, "watch": WATCH_SECONDS, "time-limit": TIME_LIMIT,
               "chatty": max(sessions // CHATTY, 2), "command-every": EVERY, "json": result,
               "exec": UPGRADE.format(pid=proxy.process.pid)}
    command = ["taskset", "-c", "0", str(loadgen), "run", "--relaxed", "--tls-any", "--no-mailbox",
               f"--target=imap:{proxy.address}:143", f"--target=imaps:{proxy.address}:993",
               *(f"--source={proxy_rig.NET}.10.{number + 1}" for number in range(SOURCES)),
               *(f"--{name}={value}" for name, value in options.items())]
    # Lost sessions give the status 1, and a result.
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    report = json.loads(result.read_text()) if result.exists() else {}
    if not report.get("complete") or report["sessions"]["most"] != sessions or report["sessions"]["exec"]["status"]:
        sys.exit(f"the upgrade was not measured:\n{done.stdout}{done.stderr[-1000:]}\n{proxy.log.read_text()[-1000:]}")
    found: Result = report["sessions"]
    return found


def adopt_successors() -> None:
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        sys.exit("cannot adopt the process that takes over")


def stop_successor(proxy: Running) -> None:
    """The new process is this script's child once the old one has ended."""
    for pid in map(int, re.findall(r"upgrade: process (\d+)", proxy.log.read_text())):
        if pid != proxy.process.pid and pid in proxy_rig.below(os.getpid()):
            handle = os.pidfd_open(pid)
            os.kill(pid, signal.SIGTERM)
            if not select.select([handle], [], [], proxy_rig.START_LIMIT)[0]:
                os.kill(pid, signal.SIGKILL)
            os.close(handle)


def one_upgrade(build: Target, loadgen: pathlib.Path, sessions: int) -> Result:
    with Running(build, 0) as proxy:
        try:
            found = watch(proxy, loadgen, sessions)
        finally:
            stop_successor(proxy)
    print(f"upgrade: {build.name} lost {found['lost']}, {found['exec']}", file=sys.stderr)
    return found


def table(builds: list[Target], upgrades: int, loadgen: pathlib.Path, sessions: int) -> str:
    adopt_successors()
    found: dict[str, list[Result]] = {build.name: [] for build in builds}
    for build in proxy_rig.turns(builds, upgrades):
        found[build.name].append(one_upgrade(build, loadgen, sessions))

    def row(title: str, form: str, path: str, factor: float = 1, limit: int | None = None) -> list[str]:
        *parts, name = path.split("/")
        values = {build: [(run[parts[0]] if parts else run)[name] * factor for run in runs]
                  for build, runs in found.items()}
        cells = [form.format(of(runs)) for runs in values.values() for of in (statistics.median, max)]
        if limit is None:
            return [title, *cells, "", ""]
        return [title, *cells, form.format(limit), "yes" if max(values["homing"]) <= limit else "**no**"]

    rows = [row("sessions lost", "{:,.0f}", "lost", limit=0),
            row("longest pause of a session, upgrade", "{:.0f} ms", "exec/longest_pause", 1e-3, PAUSE_LIMIT_MS),
            row("longest pause of a session, control", "{:.0f} ms", "exec/longest_pause_before", 1e-3),
            row("time until the old process has ended", "{:.1f} s", "exec/seconds")]
    columns = [f"{name}, {which}" for name in found for which in ("median", "worst")]
    return figures.table([f"{sessions:,} sessions", *columns, "at most", "reached"], rows)


def write(text: str, upgrades: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `{proxy_rig.command()}`, {upgrades} upgrades by SIGUSR2. The old and the new process share one "
         "CPU. `loadgen` and the mock backends have the other."),
        (f"Half of the sessions have TLS. One in {CHATTY} sends NOOP every {EVERY * 1000:.0f} ms, and the others are "
         "in IDLE. A pause is the time that a NOOP waits, so a session may have stood still for that interval longer. "
         f"The control is the {WATCH_SECONDS // 2} s before the signal. A session is lost if it is closed, or if its "
         "LOGOUT at the end gets no answer."),
    ], text)
