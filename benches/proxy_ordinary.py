"""The case `ordinary` of `make bench-proxy`: the cost of a request that wakes the proxy alone, and of idling.

Under full load one wake-up serves many sessions. Here all proxies share one CPU, and get one request each in a random
order. Their periodic work is measured first, and subtracted from the cost of the requests.
"""

import collections
import contextlib
import dataclasses
import json
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import figures
import proxy_rig
import proxy_targets
from proxy_rig import BACKENDS, Running, Target, cpu, wake_ups
from proxy_targets import RELAY

HEADING = "## An ordinary load"
# Requests a second at each proxy.
COMMAND_RATE, LOGIN_RATE = 500, 50
SESSIONS = 900
ROUND_SECONDS = 3
# A round that takes longer by this factor has not kept its rate.
TOLERANCE = 1.1
# Homing sets a session's keep-alives some seconds after the login.
SETTLE_SECONDS = 12
# Several intervals of the health checks.
IDLE_SECONDS = 30
IDLE = f"an idle second, {SESSIONS} sessions"


@dataclasses.dataclass(frozen=True)
class Row:
    """A kind of request. `limit`: Homing's share of nginx's CPU time, at most."""

    name: str
    order: str
    rate: int
    has_tls: bool
    limit: float


ROWS = [
    Row("a command", "exchanges", COMMAND_RATE, False, 1.0),
    Row("a command, TLS", "exchanges", COMMAND_RATE, True, 0.9),
    Row("a login", "logins", LOGIN_RATE, False, 0.8),
    Row("a login, TLS 1.3", "logins", LOGIN_RATE, True, 0.35),
]

# The latencies of each address in microseconds, by percentile.
Latencies = list[dict[str, float]]
# One value for each round, by row and proxy.
Rounds = dict[tuple[str, str], list[float]]


@contextlib.contextmanager
def load(program: pathlib.Path, addresses: list[str], has_tls: bool) -> Iterator[Callable[[str], Latencies]]:
    """Starts the clients, and gives the function that has them carry out an order."""
    kind, port = ("tls", 993) if has_tls else ("plain", 143)
    words = ["taskset", "-c", "0", str(program), "ordinary", kind, *(f"{address}:{port}" for address in addresses)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def do(order: str) -> Latencies:
            assert process.stdin and process.stdout
            print(order, file=process.stdin, flush=True)
            if not (answer := process.stdout.readline()):
                raise RuntimeError(f"the clients have failed at: {order}")
            return list(json.loads(answer))

        yield do


@dataclasses.dataclass
class Measurement:
    """The running proxies, and what they have cost. Times are in microseconds."""

    proxies: dict[str, Running]
    cpu_time: Rounds = dataclasses.field(default_factory=lambda: collections.defaultdict(list))
    wakes: Rounds = dataclasses.field(default_factory=lambda: collections.defaultdict(list))
    added: Rounds = dataclasses.field(default_factory=lambda: collections.defaultdict(list))

    @contextlib.contextmanager
    def one_round(self, row: str, count: int) -> Iterator[None]:
        """Records the cost of each of `count` things, beyond that of idling for as long."""
        pids = {name: proxy.process.pid for name, proxy in self.proxies.items()}
        began = time.monotonic()
        before = {name: (cpu(pid), wake_ups(pid)) for name, pid in pids.items()}
        yield
        elapsed = time.monotonic() - began
        for name, (seconds, wakes) in before.items():
            for found, used in ((self.cpu_time, (cpu(pids[name]) - seconds) * 1e6),
                                (self.wakes, wake_ups(pids[name]) - wakes)):
                idling = 0 if row == IDLE else found[IDLE, name][0] * elapsed
                found[row, name].append((used - idling) / count)

    def requests(self, row: Row, do: Callable[[str], Latencies], rounds: int) -> None:
        """The first address of the clients must be that of a backend."""
        count = row.rate * ROUND_SECONDS
        do(f"{row.order} {row.rate} {row.rate}")
        seconds = []
        for _ in range(rounds):
            with self.one_round(row.name, count):
                began = time.monotonic()
                direct, *proxied = do(f"{row.order} {count} {row.rate}")
                seconds.append(time.monotonic() - began)
            for name, latency in zip(self.proxies, proxied, strict=True):
                for percentile, value in latency.items():
                    self.added[f"{row.name}, {percentile}", name].append(value - direct[percentile])
        if (median := statistics.median(seconds)) > ROUND_SECONDS * TOLERANCE:
            sys.exit(f"{row.name}: the machine makes only {count / median:.0f} of {row.rate} requests a second: "
                     "name fewer proxies, as in benches/proxies.py --only ordinary --targets homing,nginx")

    def idle(self) -> None:
        with self.one_round(IDLE, IDLE_SECONDS):
            time.sleep(IDLE_SECONDS)


def measure(targets: list[Target], rounds: int, program: pathlib.Path) -> Measurement:
    with contextlib.ExitStack() as stack:
        found = Measurement({it.name: stack.enter_context(Running(it, number)) for number, it in enumerate(targets)})
        addresses = [BACKENDS[0], *(proxy.address for proxy in found.proxies.values())]
        for row in ROWS:
            with load(program, addresses, row.has_tls) as do:
                if row.order == "exchanges":
                    do(f"sessions {SESSIONS}")
                    time.sleep(SETTLE_SECONDS)
                if row == ROWS[0]:
                    found.idle()
                found.requests(row, do, rounds)
    return found


def medians(found: Rounds, row: str, names: list[str], form: str) -> list[str]:
    return [form.format(statistics.median(found[row, name])) for name in names]


def tables(builds: list[Target], names: set[str], rounds: int, program: pathlib.Path) -> str:
    others = [proxy_targets.nginx(), proxy_targets.haproxy(BACKENDS), proxy_targets.relay()]
    found = measure([*builds, *(target for target in others if target.name in names)], rounds, program)
    proxies = list(found.proxies)
    compared = [name for name in proxies if name != "homing"]
    rows = []
    for row in ROWS:
        ratios = {name: figures.ratios(found.cpu_time[row.name, "homing"], found.cpu_time[row.name, name])
                  for name in compared}
        reached = figures.verdict(ratios["nginx"], row.limit) if "nginx" in ratios else ""
        rows.append([row.name, *medians(found.cpu_time, row.name, proxies, "{:.0f} µs"),
                     *map(figures.spread, ratios.values()), str(row.limit), reached])
    rows.append([IDLE, *medians(found.cpu_time, IDLE, proxies, "{:.0f} µs"), *[""] * (len(compared) + 2)])
    head = ["CPU time", *proxies, *(f"Homing / {name}" for name in compared), "at most", "reached"]
    delays = [[row, *medians(found.added, row, proxies, "{:+.0f} µs")] for row, name in found.added if name == "homing"]
    wakes = [[row[0], *medians(found.wakes, row[0], proxies, "{:.1f}")] for row in rows]
    return "\n\n".join([figures.table(head, rows), figures.table(["added to an answer", *proxies], delays),
                        figures.table(["wake-ups, in all threads", *proxies], wakes)])


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `{proxy_rig.command()}`, {rounds} rounds of {ROUND_SECONDS} s. "
         f"{proxy_rig.about_medians(rounds)} Each proxy gets {COMMAND_RATE} commands a second in {SESSIONS} sessions, "
         f"or {LOGIN_RATE} logins a second. One request is under way at a time, so each wakes its proxy alone. The "
         f"proxies share one CPU and take turns in a random order. HAProxy and the {RELAY} relay TCP, and know no "
         "users. The rest of the method is that of [mail proxies](#mail-proxies)."),
        (f"An idle second is the mean of {IDLE_SECONDS}. It has the periodic work, such as Homing's health checks of "
         f"{len(BACKENDS)} backends; the other proxies check none. That cost is subtracted from the requests. So a "
         "second of a proxy costs one idle second, and its requests."),
        ("The second table subtracts a percentile of direct requests to a backend from the same percentile at the "
         "proxy. Both come from histograms of one round. Direct requests have TLS where the clients have it, so a "
         "proxy whose handshake is faster than the backend's can add less than nothing. "
         "TLS clients acknowledge at once until they have the greeting, or nginx would add 40 ms to a login."),
    ], text)
