#!/usr/bin/env python3
"""`make bench-proxy`: Homing, nginx, HAProxy and Dovecot as mail proxies, side by side.

    benches/proxies.py [--rounds 30] [--targets homing,nginx] [--only idle,login,upgrade] [--beside OTHER]

All stand before the same mock backends and get the same load in turns. What counts is its CPU time for each
login, exchange and gigabyte, and its memory for each idle session. The case `cores` compares Homing on
one CPU and on two, `deliver` compares its LMTP proxy with Dovecot's, and `upgrade` measures what sessions notice
of one. `site` has TLS to the backends, uploads, fencing and a mixed day, and `delay` the time that a proxy adds to a
login. In `mass` all clients connect within a second, and in `ordinary` each request wakes the proxy alone. Each of
these seven writes its section of benches/results.md. The other cases write theirs if all of them run.
Needs root (ports 24, 143 and 993), two CPUs, and what `make bench-proxy` builds and installs before.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import re
import statistics
import sys
from typing import Self

import figures
import proxy_cores
import proxy_delay
import proxy_deliveries
import proxy_mass
import proxy_ordinary
import proxy_rig
import proxy_site
import proxy_targets
import proxy_upgrade
from proxy_rig import Clients, Running, Target, cpu, memory, turns
from proxy_targets import RELAY

HEADING = "## Mail proxies"
# Sessions between which the memory of one is the slope.
FEW, MANY = 2000, 9500
# Before that, traffic passes all buffers that sessions share: a page counts only from its first use, so the slope would
# include them. Few sessions make it, since later ones would live in the memory that it frees.
WARM_SESSIONS, WARM_EXCHANGES = 16, 20_000
# No limit refers to these proxies, and they take most of the time. Their medians get this many rounds at most.
BYSTANDERS, BYSTANDER_ROUNDS = ("haproxy", "dovecot"), 3
# Cases with a section of their own.
APART = ["cores", "delay", "deliver", "mass", "ordinary", "site", "upgrade"]


@dataclasses.dataclass(frozen=True)
class Case:
    """What is measured. `prepare` and `order` are lines for the clients, `count` is of what."""

    name: str
    tls: str
    prepare: str
    order: str
    count: float
    unit: str
    # Homing's share of nginx's, at most.
    limit: float
    # The key of the certificate, for `openssl req -newkey`.
    key: tuple[str, ...] = Target.key


CASES = [
    Case("login", "", "sessions 0", "logins 1000", 1000, "µs", 0.6),
    Case("login, TLS 1.3", "tls", "sessions 0", "logins 500", 500, "µs", 0.4),
    Case("login, TLS 1.3 resumed", "resume", "logins 256", "logins 500", 500, "µs", 0.4),
    Case("login, TLS 1.3, X25519MLKEM768", "mlkem", "sessions 0", "logins 500", 500, "µs", 0.4),
    Case("login, TLS 1.3, RSA-2048", "tls", "sessions 0", "logins 500", 500, "µs", 0.7, ("rsa:2048",)),
    Case("exchange", "", "sessions 1000", "exchanges 20000", 20_000, "µs", 0.8),
    Case("exchange, TLS", "tls", "sessions 1000", "exchanges 20000", 20_000, "µs", 0.65),
    # A tenth of it in each round.
    Case("1 GB of bodies", "", "sessions 1", "bodies 10", 1e5, "s", 0.25),
    Case("1 GB of bodies, TLS", "tls", "sessions 1", "bodies 10", 1e5, "s", 0.5),
]
# Homing's share of the bare relay's CPU time, at most.
RELAY_LIMITS = {"login": 1.25, "login, TLS 1.3": 1.20, "login, TLS 1.3 resumed": 1.10,
                "login, TLS 1.3, X25519MLKEM768": 1.12, "exchange": 1.05}


@dataclasses.dataclass(frozen=True)
class Idle:
    """An idle session, and the bytes that it may take."""

    name: str
    tls: str
    limit: int
    # Only Homing is measured with such settings.
    settings: str = ""


IDLE = [
    Idle("idle session", "", 800),
    Idle("idle session, TLS", "tls", 1100),
    Idle("idle session, TLS to the backend too", "tls", 1400, "imap_backend_port = 993"),
]

OTHERS = [*proxy_targets.with_plain_backends(), proxy_targets.relay()]

Measured = dict[tuple[str, str], list[float]]


class Pair:
    """A proxy and its clients."""

    def __init__(self, target: Target, number: int, program: pathlib.Path, tls: str) -> None:
        self.proxy = Running(target, number)
        self.clients = Clients(program, self.proxy.address, tls)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.clients.stop()
        self.proxy.stop()

    def run(self, case: Case) -> float:
        """Returns the CPU time for one of the case's things."""
        before = cpu(self.proxy.process.pid)
        self.clients.do(case.order)
        return (cpu(self.proxy.process.pid) - before) / case.count * 1e6


def measure_case(case: Case, rounds: int, targets: list[Target], program: pathlib.Path) -> Measured:
    """All proxies run at the same time and work in turns, so that both sides of a ratio are a second apart."""
    targets = [dataclasses.replace(target, key=case.key) for target in targets]
    found: Measured = {(case.name, target.name): [] for target in targets}
    with contextlib.ExitStack() as stack:
        pairs = {target.name: stack.enter_context(Pair(target, number, program, case.tls))
                 for number, target in enumerate(targets)}
        for pair in pairs.values():
            pair.clients.do(case.prepare)
            pair.run(case)
        for target in turns(targets, rounds):
            runs = found[case.name, target.name]
            if target.name not in BYSTANDERS or len(runs) < BYSTANDER_ROUNDS:
                runs.append(pairs[target.name].run(case))
        for name, pair in pairs.items():
            print(f"{case.name}: {name} {statistics.median(found[case.name, name]):.2f} {case.unit}", file=sys.stderr)
            logins = case.count * len(found[case.name, name])
            if case.tls == "resume" and (resumed := pair.clients.do("sessions 0")) < logins * 0.9:
                print(f"{name} has resumed only {resumed} sessions", file=sys.stderr)
    return found


def measure_idle(idle: Idle, target: Target, program: pathlib.Path, many: int) -> float:
    """Bytes for each session."""
    few = many * FEW // MANY
    with Pair(dataclasses.replace(target, text=idle.settings + target.text), 0, program, idle.tls) as pair:
        pair.clients.do(f"sessions {min(few, WARM_SESSIONS)}")
        pair.clients.do(f"exchanges {WARM_EXCHANGES}")
        pair.clients.do(f"sessions {few}")
        before = memory(pair.proxy.process.pid)
        pair.clients.do(f"sessions {many}")
        used = (memory(pair.proxy.process.pid) - before) / (many - few)
    print(f"{idle.name}: {target.name} {used:.0f} bytes", file=sys.stderr)
    return used


def measure(wanted: list[str], targets: list[Target], options: argparse.Namespace) -> Measured:
    found: Measured = {}
    for case in CASES:
        if case.name.startswith(tuple(wanted)):
            found |= measure_case(case, options.rounds, targets, options.program)
    for idle in IDLE:
        for target in targets if idle.name.startswith(tuple(wanted)) else []:
            if not idle.settings or target not in OTHERS:
                found[idle.name, target.name] = [measure_idle(idle, target, options.program, options.sessions or MANY)]
    return found


def beside_relay(case: Case, found: Measured) -> list[object]:
    """The ratio, its limit and the verdict."""
    if not {(case.name, "homing"), (case.name, RELAY)} <= found.keys():
        return ["", "", ""]
    ratios, limit = figures.ratios(found[case.name, "homing"], found[case.name, RELAY]), RELAY_LIMITS.get(case.name)
    return [figures.spread(ratios), limit or "", figures.verdict(ratios, limit) if limit else ""]


def tables(found: Measured, targets: list[Target]) -> str:
    names = [target.name for target in targets]
    other = [name for name in names if name == "other build" and "homing" in names]
    rows = []
    for case in CASES:
        if (case.name, names[0]) not in found:
            continue
        digits = 2 if case.unit == "s" else 1
        cells = [f"{statistics.median(found[case.name, name]):.{digits}f} {case.unit}" for name in names]
        ratio = {name: figures.ratios(found[case.name, name], found[case.name, "nginx"])
                 for name in ("homing", RELAY) if {(case.name, name), (case.name, "nginx")} <= found.keys()}
        spread = [figures.spread(ratio[name]) if name in ratio else "" for name in (RELAY, "homing")]
        reached = ""
        if "homing" in ratio:
            reached = figures.verdict(ratio["homing"], case.limit, ratio.get(RELAY))
        beside = [figures.spread(figures.ratios(found[case.name, "homing"], found[case.name, name])) for name in other]
        rows.append([case.name, *cells, *beside, *spread, case.limit, reached, *beside_relay(case, found)])
    ratios = [*(f"Homing / {name}" for name in other), f"{RELAY} / nginx", "Homing / nginx"]
    head = ["CPU time", *names, *ratios, "at most", "reached", f"Homing / {RELAY}", "at most", "reached"]
    text = figures.table(head, rows) + "\n" if rows else ""
    rows = []
    for idle in IDLE:
        values = {name: found[idle.name, name][0] for name in names if (idle.name, name) in found}
        if not values:
            continue
        reached = "" if "homing" not in values else "yes" if values["homing"] <= idle.limit else "**no**"
        cells = [f"{values[name] / 1000:.2f} KB" if name in values else "" for name in names]
        rows.append([idle.name, *cells, f"{idle.limit / 1000} KB", reached])
    if rows:
        text += "\n" + figures.table(["memory", *names, "at most", "reached"], rows) + "\n"
    return text


def write(text: str, rounds: int, targets: list[Target]) -> None:
    """Puts the part into benches/results.md, in the place of the old one."""
    names = [target.name for target in targets]
    few = " and ".join(name for name in names if name in BYSTANDERS and rounds > BYSTANDER_ROUNDS)
    fewer = f", {BYSTANDER_ROUNDS} for {few}" if few else ""
    parts = [(f"Written by `{proxy_rig.command()}`, {rounds} rounds in turns{fewer}. {proxy_rig.about_medians(rounds)} "
              "The proxy has one CPU, clients and backends have the other. All proxies log each login. "
              "The other proxies are those of Debian 13, with OpenSSL 3.5. TLS has AES-128-GCM, an ECDSA P-256 "
              "certificate and the group P-256, unless the row names another. Each login checks its group. "
              "A body is an IMAP literal of 10 MB. "
              f"Memory is the slope between {FEW:,} and {MANY:,} sessions. Before that, {WARM_EXCHANGES:,} exchanges "
              "use the buffers that all sessions share, so these are not in the slope."),
             (f"The {RELAY} knows no mail, writes no log and has no limits (`loadgen/uring_relay`). For "
              "logins and exchanges its time is that of the kernel and of the TLS library, which no proxy can avoid. "
              "It is no lower limit for large bodies. Both it and Homing are built as the packages are.")]
    proxy_rig.write(HEADING, parts if RELAY in names else parts[:1], text)


def arguments() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--upgrades", type=int, default=5)
    parser.add_argument("--sessions", type=int, help="fewer of them in the cases idle, mass and upgrade, for a trial")
    parser.add_argument("--targets", help="some of them: homing," + ",".join(target.name for target in OTHERS))
    parser.add_argument("--only", help="cases that begin so, such as login,idle,cores")
    proxy_rig.add_programs(parser)
    return parser


def main() -> None:
    parser = arguments()
    options = parser.parse_args()
    if min(options.rounds, options.upgrades) < 1 or options.sessions is not None and options.sessions < 10:
        parser.error("--rounds and --upgrades must be at least 1, and --sessions at least 10")
    builds = proxy_rig.builds(options)
    targets = [*builds, *OTHERS]
    if options.targets:
        chosen = options.targets.split(",")
        if unknown := set(chosen) - {target.name for target in targets}:
            parser.error(f"no such target: {', '.join(sorted(unknown))}")
        targets = [target for target in targets if target.name in [*chosen, "other build"]]
    wanted = re.split(",(?! )", options.only) if options.only else [""]
    cases = [*(case.name for case in CASES), *(idle.name for idle in IDLE), *APART]
    if not all(any(case.startswith(word) for case in cases) for word in wanted):
        parser.error(f"no such case: {options.only}; there are: {'; '.join(cases)}")
    cases = [case for case in cases if case.startswith(tuple(wanted))]
    has_homing = builds[-1] in targets
    writes = has_homing and proxy_rig.has_defaults(parser, options, "sessions", "loadgen")
    proxy_rig.descriptors()
    if has_homing and "deliver" in cases:
        print(text := proxy_deliveries.table(builds, options.rounds, options.loadgen))
        if writes:
            proxy_deliveries.write(text, options.rounds)
    if cases == ["deliver"]:
        return
    names = {target.name for target in targets}
    if set(cases) - {"cores", "deliver", "upgrade"} and any(target.inside for target in targets):
        proxy_targets.install()
    with proxy_rig.backends(options.loadgen) as backends:
        if found := measure(wanted, targets, options):
            print(text := tables(found, targets))
            # Some rows alone would take the others out of the section.
            if writes and {case.name for case in CASES} | {idle.name for idle in IDLE} <= set(cases):
                write(text, options.rounds, targets)
        if has_homing and "ordinary" in cases:
            print(text := proxy_ordinary.tables(builds, names, options.rounds, options.program))
            if writes:
                proxy_ordinary.write(text, options.rounds)
        if has_homing and "site" in cases:
            programs = proxy_site.Programs(options.program, options.loadgen)
            print(text := proxy_site.table(builds, names, options.rounds, programs))
            if writes:
                proxy_site.write(text, options.rounds)
        if has_homing and "mass" in cases:
            clients = options.sessions or proxy_mass.CLIENTS
            print(text := proxy_mass.table(builds, names, options.rounds, options.loadgen, clients, backends))
            if writes:
                proxy_mass.write(text, options.rounds)
        if has_homing and "cores" in cases:
            print(text := proxy_cores.table(builds, options.rounds, options.program, backends))
            if writes:
                proxy_cores.write(text, options.rounds)
        if has_homing and "upgrade" in cases:
            sessions = options.sessions or proxy_upgrade.SESSIONS
            print(text := proxy_upgrade.table(builds, options.upgrades, options.loadgen, sessions))
            if writes:
                proxy_upgrade.write(text, options.upgrades)
    if has_homing and "delay" in cases:
        print(text := proxy_delay.table(builds, names, options.rounds))
        if writes:
            proxy_delay.write(text, options.rounds)


if __name__ == "__main__":
    main()
