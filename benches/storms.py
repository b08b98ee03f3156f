#!/usr/bin/env python3
"""`make bench-storm`: a storm of logins and a storm of TLS handshakes, at a mail proxy with one CPU.

    benches/storms.py [--rounds 5] [--beside OTHER]

A run with the usual programs and sizes writes its section of benches/results.md; any other is only printed.
Needs root (ports 143 and 993), two CPUs, 20,000 descriptors, and what `make bench-storm` builds before.
"""

import argparse
import dataclasses
import json
import resource
import statistics
import subprocess
import sys

import figures
import proxy_rig
from proxy_rig import Running, Target

HEADING = "## Storms at the mail proxy"
LOGIN_SECONDS = 3
# Homing needs two descriptors for a session, and keeps some hundred in reserve.
SPARE_DESCRIPTORS = 1000
# The load ends a storm after 30 s. It hangs if it takes this long.
LOAD_LIMIT = 120

# What the load prints, by the fields of `Outcome` in loadgen/examples/mail_proxies.
Outcome = dict[str, float]
Measured = dict[str, list[Outcome]]


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    field: str
    form: str = "{:,.0f}"
    # The target, which every round must reach.
    most: float | None = None
    least: float | None = None

    def cells(self, found: Measured) -> list[str]:
        """The median and the worst round of each build. The verdict is for Homing's worst round."""
        values = {name: [outcome[self.field] for outcome in outcomes] for name, outcomes in found.items()}
        worst = max if self.least is None else min
        cells = [self.form.format(pick(each)) for each in values.values() for pick in (statistics.median, worst)]
        if self.most is not None:
            target, reached = f"at most {self.form.format(self.most)}", max(values["homing"]) <= self.most
        elif self.least is not None:
            target, reached = self.form.format(self.least), min(values["homing"]) >= self.least
        else:
            return [self.title, *cells, "", ""]
        return [self.title, *cells, target, "yes" if reached else "**no**"]


def table(title: str, rows: list[Row], found: Measured) -> str:
    head = [title, *(f"{name}, {what}" for name in found for what in ("median", "worst")), "target", "reached"]
    return figures.table(head, [row.cells(found) for row in rows])


def load(options: argparse.Namespace, build: Target, *arguments: str) -> Outcome:
    done = subprocess.run(["taskset", "-c", "0", options.program, *arguments], stdout=subprocess.PIPE, text=True,
                          timeout=LOAD_LIMIT, check=False)
    if done.returncode != 0:
        sys.exit(f"{arguments[0]} at {build.name}: the load has failed")
    print(f"{arguments[0]} at {build.name}: {done.stdout.strip()}", file=sys.stderr)
    return json.loads(done.stdout)


def logins(options: argparse.Namespace, builds: list[Target]) -> str:
    """Each round has a new proxy, which knows no user and no address."""
    found: Measured = {build.name: [] for build in builds}
    for build in proxy_rig.turns(builds, options.rounds):
        with proxy_rig.backends(options.loadgen, LOGIN_SECONDS), Running(build, 0) as proxy:
            found[build.name].append(load(options, build, "storm", f"{proxy.address}:143", str(options.clients)))
    rows = [Row("clients logged in", "logged_in", least=options.clients),
            Row("time until all are in", "seconds", "{:.1f} s", most=15),
            Row("closed or refused after the password", "failed_after_password", most=0),
            Row("closed or refused before the password", "failed_before_password")]
    return table(f"{options.clients:,} logins", rows, found)


def handshakes(options: argparse.Namespace, builds: list[Target]) -> str:
    """The control is a second process of the same build on the same CPU, so it feels each stall of that CPU."""
    found: Measured = {build.name: [] for build in builds}
    for build in proxy_rig.turns(builds, options.rounds):
        with (proxy_rig.backends(options.loadgen), Running(dataclasses.replace(build, key=("rsa:2048",)), 0) as proxy,
              Running(build, 1) as control):
            addresses = (f"{proxy.address}:993", f"{control.address}:993")
            found[build.name].append(load(options, build, "handshakes", *addresses, str(options.handshakes)))
    rows = [Row("handshakes answered", "answered", least=options.handshakes),
            Row("time until all are answered", "seconds", "{:.1f} s"),
            Row("longest NOOP", "longest_noop_ms", "{:,.0f} ms", most=100),
            Row("longest NOOP at the control", "control_noop_ms", "{:,.0f} ms")]
    return table(f"{options.handshakes:,} handshakes", rows, found)


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-storm`, {rounds} rounds. The proxy has one CPU, clients and backends have the "
         "other. Each client has its own address. A round ends after 30 s."),
        (f"Logins: all clients connect at once, without TLS. A backend takes {LOGIN_SECONDS} s for a login. A client "
         "that is closed or refused tries again after 1 s."),
        ("Handshakes: all clients connect, then send the same prepared ClientHello with an X25519 share. The proxy "
         "signs each answer with an RSA-2048 key; the clients do not finish the handshake. Ten running TLS sessions "
         "send NOOP every 10 ms. The control is a second proxy on the same CPU, with such sessions and no storm: its "
         "delay is that of the machine."),
    ], text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--clients", type=int, default=8000)
    parser.add_argument("--handshakes", type=int, default=4000)
    proxy_rig.add_programs(parser)
    options = parser.parse_args()
    if min(options.rounds, options.clients, options.handshakes) < 1:
        parser.error("--rounds, --clients and --handshakes must be at least 1")
    proxy_rig.descriptors()
    needed = 2 * max(options.clients, options.handshakes) + SPARE_DESCRIPTORS
    if (limit := resource.getrlimit(resource.RLIMIT_NOFILE)[0]) < needed:
        sys.exit(f"the proxy needs {needed} descriptors, and a process may have {limit}: raise `ulimit -Hn`")
    builds = proxy_rig.builds(options)
    print(text := f"{logins(options, builds)}\n\n{handshakes(options, builds)}")
    if proxy_rig.has_defaults(parser, options, "clients", "handshakes"):
        write(text, options.rounds)


if __name__ == "__main__":
    main()
