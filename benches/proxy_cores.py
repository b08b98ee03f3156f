"""The case `cores` of `make bench-proxy`: logins a second with two CPUs, as a ratio to one CPU."""

import contextlib
import dataclasses
import pathlib
import statistics
import sys
import time

import figures
import proxy_rig
from proxy_rig import Clients, Running, Target, cpu

HEADING = "## The mail proxy on two CPUs"
# A signature with this key costs the proxy many times what a login costs the load.
KEY = ("rsa:4096",)
# In each round: about three seconds on one CPU, so the uneven end of a round counts little.
LOGINS = 600
LEAST_RATIO = 1.5
ONE, TWO = "1", "0,1"


@dataclasses.dataclass(frozen=True)
class Round:
    logins_per_second: float
    # CPU time by wall time.
    proxy_cpus: float
    load_cpus: float


def one_round(proxy: Running, clients: Clients, backends: int) -> Round:
    processes = (proxy.process.pid, clients.process.pid, backends)
    before = [cpu(pid) for pid in processes]
    start = time.monotonic()
    clients.do(f"logins {LOGINS}")
    seconds = time.monotonic() - start
    used = [(cpu(pid) - old) / seconds for pid, old in zip(processes, before, strict=True)]
    return Round(LOGINS / seconds, used[0], sum(used[1:]))


def measure(build: Target, rounds: int, program: pathlib.Path, backends: int) -> dict[str, list[Round]]:
    """The rounds by the CPUs of the proxy. Both proxies run all the time, and work in turns."""
    targets = [dataclasses.replace(build, cpus=cpus, key=KEY) for cpus in (ONE, TWO)]
    found: dict[str, list[Round]] = {ONE: [], TWO: []}
    with contextlib.ExitStack() as stack:
        pairs = {}
        for number, target in enumerate(targets):
            proxy = stack.enter_context(Running(target, number))
            clients = Clients(program, proxy.address, "tls")
            stack.callback(clients.stop)
            clients.do("logins 64")
            pairs[target.cpus] = proxy, clients
        for target in proxy_rig.turns(targets, rounds):
            found[target.cpus].append(done := one_round(*pairs[target.cpus], backends))
            print(f"cores: {build.name} on CPU {target.cpus}: {done.logins_per_second:.0f}/s", file=sys.stderr)
    return found


def row(name: str, found: dict[str, list[Round]]) -> list[str]:
    one, two = ([done.logins_per_second for done in found[cpus]] for cpus in (ONE, TWO))
    ratios = figures.ratios(two, one)
    busy = [f"{statistics.median(done.proxy_cpus for done in found[cpus]):.2f} + "
            f"{statistics.median(done.load_cpus for done in found[cpus]):.2f}" for cpus in (ONE, TWO)]
    reached = "yes" if round(statistics.median(ratios), 2) >= LEAST_RATIO else "**no**"
    return [name, f"{statistics.median(one):.0f}", f"{statistics.median(two):.0f}", *busy, figures.spread(ratios),
            str(LEAST_RATIO), reached]


def table(builds: list[Target], rounds: int, program: pathlib.Path, backends: int) -> str:
    """Measures each build. `backends` is the process ID of the running backends."""
    head = ["logins a second", "one CPU", "two CPUs", "busy, one CPU", "busy, two CPUs", "two / one", "at least",
            "reached"]
    return figures.table(head, [row(build.name, measure(build, rounds, program, backends)) for build in builds])


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=cores`, {rounds} rounds of {LOGINS} logins in turns. "
         f"{proxy_rig.about_medians(rounds)} Each login has a full TLS 1.3 handshake with P-256 and an RSA-4096 "
         "certificate, so the proxy is the limit and not the load."),
        ("With one CPU, clients and backends have another. With two, they share one of these with the proxy, so the "
         "ratio stays below 2. *Busy* is the number of CPUs that the proxy and the load use, in this order."),
    ], text)
