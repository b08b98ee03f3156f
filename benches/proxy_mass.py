"""The case `mass` of benches/proxies.py: all clients return at once, as after a power cut. loadgen measures it."""

import dataclasses
import ipaddress
import json
import os
import pathlib
import statistics
import subprocess
import sys

import figures
import proxy_deliveries
import proxy_rig
import proxy_targets
from proxy_rig import Running, Target

HEADING = "## A mass login"
CLIENTS = 9000
# Seconds after which a client gives up an attempt, before its first retry, and at most between two attempts.
PATIENCE, BACKOFF, MAX_BACKOFF = 60, 1, 30
# More than fit into the time limit, so that no client stays away.
RETRIES = 50
TIME_LIMIT = 180
FIRST_SOURCE = ipaddress.IPv4Address(f"{proxy_rig.NET}.64.0")


@dataclasses.dataclass(frozen=True)
class Outcome:
    """One mass login at one proxy. Times are in seconds."""

    # Infinite if some client was still outside at the end.
    all_in: float
    p50: float
    p99: float
    refused: int
    overflows: int
    proxy_cpu: float
    load_cpu: float


# The title, the field of `Outcome`, and its format.
COLUMNS = [("all are in", "all_in", "{:.1f} s"), ("p50", "p50", "{:.1f} s"), ("p99", "p99", "{:.1f} s"),
           ("refused attempts", "refused", "{:,.0f}"), ("listen overflows", "overflows", "{:,.0f}"),
           ("CPU time of the proxy", "proxy_cpu", "{:.1f} s"), ("CPU time of the load", "load_cpu", "{:.1f} s")]


def listen_overflows() -> int:
    """Packets that full listen queues have dropped. The client's kernel repeats them, so loadgen sees only a delay."""
    lines = pathlib.Path("/proc/net/netstat").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("TcpExt:"))
    return int(values[names.index("ListenOverflows")])


def load_cpu(backends: int) -> float:
    """Seconds of the mock backends, and of the children that have ended."""
    times = os.times()
    return proxy_rig.cpu(backends) + times.children_user + times.children_system


def mass_login(proxy: Running, loadgen: pathlib.Path, clients: int, backends: int) -> Outcome:
    result = proxy.folder / "result.json"
    options = {"target": f"imaps:{proxy.address}:993", "connections": clients, "storm": 1, "watch": 1,
               "login-timeout": PATIENCE, "retries": RETRIES, "backoff": BACKOFF, "backoff-max": MAX_BACKOFF,
               "time-limit": TIME_LIMIT, "json": result}
    command = ["taskset", "-c", "0", str(loadgen), "run", "--relaxed", "--tls-any", "--no-mailbox",
               *(f"--source={FIRST_SOURCE + number}" for number in range(clients)),
               *(f"--{name}={value}" for name, value in options.items())]
    overflows_before = listen_overflows()
    proxy_before = proxy_deliveries.cpu(proxy)
    load_before = load_cpu(backends)
    # Clients that stay outside give the status 1, and a result.
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode not in (0, 1):
        sys.exit(f"the mass login was not measured:\n{done.stderr[-1000:]}\n{proxy.log.read_text()[-1000:]}")
    report = json.loads(result.read_text())
    are_all_in = report["sessions"]["most"] == clients
    if not are_all_in or report["sessions"]["lost"]:
        print(done.stdout, file=sys.stderr)
    return Outcome(all_in=report["seconds"] if are_all_in else float("inf"),
                   p50=report["latency"]["p50"] / 1e6,
                   p99=report["latency"]["p99"] / 1e6,
                   refused=sum(report["retries"].values()),
                   overflows=listen_overflows() - overflows_before,
                   proxy_cpu=proxy_deliveries.cpu(proxy) - proxy_before,
                   load_cpu=load_cpu(backends) - load_before)


def medians(outcomes: list[Outcome]) -> list[str]:
    return [form.format(statistics.median(getattr(outcome, field) for outcome in outcomes))
            for _, field, form in COLUMNS]


def table(builds: list[Target], names: set[str], rounds: int, loadgen: pathlib.Path, clients: int,
          backends: int) -> str:
    """Measures the builds beside the other proxies with these names. `backends` is the process ID of the mocks."""
    targets = [*builds, *(target for target in proxy_targets.for_a_mass_login() if target.name in names)]
    found: dict[str, list[Outcome]] = {target.name: [] for target in targets}
    for target in proxy_rig.turns(targets, rounds):
        with Running(target, 0) as proxy:
            outcome = mass_login(proxy, loadgen, clients, backends)
        print(f"mass login: {target.name} {', '.join(medians([outcome]))}", file=sys.stderr)
        found[target.name].append(outcome)
    times = {name: [outcome.all_in for outcome in outcomes] for name, outcomes in found.items()}
    rows = []
    for name, outcomes in found.items():
        ratios = figures.ratios(times["homing"], times[name])
        beside = ["", ""] if name == "homing" else [figures.spread(ratios), figures.verdict(ratios, 1)]
        rows.append([name, *medians(outcomes), *beside])
    head = [f"{clients:,} clients", *(title for title, _, _ in COLUMNS), "Homing's time / this one's", "reached"]
    return str(figures.table(head, rows))


def write(text: str, rounds: int) -> None:
    queue = int(pathlib.Path("/proc/sys/net/core/somaxconn").read_text())
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=mass`, {rounds} rounds in turns. {proxy_rig.about_medians(rounds)} "
         "Each round starts a new proxy on one CPU. The load, which is `loadgen` and the mock backends, has the other. "
         "The side with more CPU time sets the pace. Both CPU times include the logouts."),
        ("Each client has its own address, and is due at a random moment within one second. Its time counts from then. "
         "It makes a full TLS 1.3 handshake with X25519 and an ECDSA P-256 certificate, logs in, and stays in IDLE. "
         f"An attempt counts as refused if it fails, or takes {PATIENCE} s. The client then waits about {BACKOFF} s, "
         f"and twice as long each further time, up to {MAX_BACKOFF} s."),
        (f"All proxies have room for all clients, and `net.core.somaxconn` is {queue}. Homing has its defaults. "
         "nginx has `multi_accept`, and Dovecot one login process that stays. HAProxy ends TLS and relays TCP, so it "
         "keeps no user on one backend."),
    ], text)
