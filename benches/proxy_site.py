"""The case `site` of `make bench-proxy`: the CPU time of what a real site does, beside the proxies that can do it."""

import contextlib
import dataclasses
import imaplib
import pathlib
import statistics
import sys
import time
from collections.abc import Callable

import figures
import proxy_deliveries
import proxy_rig
import proxy_targets
from proxy_rig import FULL_HANDSHAKES, MOCK_PORTS, NET, Clients, Running, Target

HEADING = "## A real site"
OTHERS = ["nginx", "haproxy", "dovecot"]
STARTTLS = "imap-starttls"
LMTP_LISTENER = '\n[[listener]]\ntype = "lmtp"\naddress = "{address}:24"\nallow = ["127.0.0.0/8"]\n'
RING_LISTENERS = "".join(f'\n[[listener]]\ntype = "{kind}"\naddress = "{{address}}:{port}"\n'
                         for kind, port in (("ring", 9090), ("health", 9091)))
# The measured proxy is in the first.
RING_NETS = [f"{NET}.1", f"{NET}.5", f"{NET}.6"]
# Seconds until a new ring has its leases.
LEASE_LIMIT = 90
# One round of the mixed day: each phone asks once.
PHONES, PHONE_LOGINS, WEBMAIL_VISITS, DOWNLOADS, DELIVERIES = 2000, 50, 300, 2, 200
# Homing's share of each other proxy's CPU time in the mixed day, at most.
DAY_LIMITS = {"nginx": 0.55, "haproxy": 1.0, "dovecot": 0.33}


@dataclasses.dataclass(frozen=True)
class Programs:
    """The load: `mail_proxies` has the mail clients, and loadgen delivers."""

    clients: pathlib.Path
    loadgen: pathlib.Path


# Does one round at a proxy.
Round = Callable[[], object]
# Connects clients to a proxy, until the stack is closed.
Load = Callable[[Running, Programs, contextlib.ExitStack], Round]


def orders(tls: str, prepare: str, order: str) -> Load:
    """Lines for the clients of `mail_proxies`."""

    def load(proxy: Running, programs: Programs, stack: contextlib.ExitStack) -> Round:
        clients = Clients(programs.clients, proxy.address, tls)
        stack.callback(clients.stop)
        clients.do(prepare)
        return lambda: clients.do(order)

    return load


def mixed_day(proxy: Running, programs: Programs, stack: contextlib.ExitStack) -> Round:
    parts = [orders("tls", f"sessions {PHONES}", f"exchanges {PHONES}")(proxy, programs, stack),
             orders("resume", "logins 256", f"logins {PHONE_LOGINS}")(proxy, programs, stack),
             orders("tls", "sessions 0", f"visits {WEBMAIL_VISITS}")(proxy, programs, stack),
             orders("tls", "sessions 1", f"bodies {DOWNLOADS}")(proxy, programs, stack)]
    parts.append(lambda: proxy_deliveries.deliver(programs.loadgen, proxy.address, 50_000, DELIVERIES, clients=1))
    return lambda: [part() for part in parts]


@dataclasses.dataclass(frozen=True)
class Row:
    """What is measured. A round's seconds times `scale` are in `unit`."""

    name: str
    load: Load
    scale: float
    unit: str
    # The kind of the mock backends.
    backends: str = "imap"
    has_full_handshakes: bool = False

    @property
    def has_backend_tls(self) -> bool:
        return self.backends == STARTTLS

    @property
    def port_offset(self) -> int:
        return FULL_HANDSHAKES if self.has_full_handshakes else 0


TLS_LOGINS = orders("tls", "sessions 0", "logins 300")
ROWS = [
    Row("login, TLS on both sides", TLS_LOGINS, 1e6 / 300, "µs", STARTTLS),
    Row("login, full handshakes on both sides", TLS_LOGINS, 1e6 / 300, "µs", STARTTLS, has_full_handshakes=True),
    Row("exchange, TLS on both sides", orders("tls", "sessions 1000", "exchanges 20000"), 1e6 / 20_000, "µs", STARTTLS),
    Row("1 GB of bodies, TLS on both sides", orders("tls", "sessions 1", "bodies 5"), 20, "s", STARTTLS),
    Row("1 GB of uploads, TLS on both sides", orders("tls", "sessions 1", "uploads 5"), 20, "s", STARTTLS),
    Row("exchange", orders("", "sessions 1000", "exchanges 20000"), 1e6 / 20_000, "µs"),
    Row("1 GB of uploads", orders("", "sessions 1", "uploads 10"), 10, "s"),
    Row("1 GB of uploads, scanned", orders("", "sessions 1", "uploads 10"), 10, "s", "imap-terse"),
    DAY := Row("a round of the mixed day", mixed_day, 1000, "ms"),
]


def wait_for_lease(proxy: Running) -> None:
    end = time.monotonic() + LEASE_LIMIT
    while time.monotonic() < end:
        with contextlib.suppress(imaplib.IMAP4.error), imaplib.IMAP4(proxy.address, timeout=LEASE_LIMIT) as imap:
            imap.login("first", "secret")
            return
        time.sleep(1)
    sys.exit(f"the ring serves no login:\n{proxy.log.read_text()[-2000:]}")


def start_homing(build: Target, number: int, row: Row, stack: contextlib.ExitStack) -> Running:
    """It has two more proxies in its ring, on the CPU of the load."""
    members = " ".join(f"{net}.{number + 1}" for net in RING_NETS)
    text = (f'director_servers = "{members}"\ndirector_ring_secret_file = "{{dir}}/secret"\n'
            f"imap_backend_port = {MOCK_PORTS[row.backends] + row.port_offset}\n"
            f"{proxy_targets.VERIFY if row.has_backend_tls else ''}{build.text}{LMTP_LISTENER}{RING_LISTENERS}")
    ring = [stack.enter_context(Running(dataclasses.replace(build, text=text, cpus=cpus), number, net))
            for net, cpus in zip(RING_NETS, "100", strict=True)]
    wait_for_lease(ring[0])
    return ring[0]


def measure(row: Row, builds: list[Target], names: set[str], rounds: int,
            programs: Programs) -> dict[str, list[float]]:
    """All proxies run at the same time, and work in turns."""
    with_tls, plain = proxy_targets.with_tls_backends(row.port_offset), proxy_targets.with_plain_backends()
    others = with_tls if row.has_backend_tls else plain
    targets = [*builds, *(target for target in others if target.name in names)]
    found: dict[str, list[float]] = {target.name: [] for target in targets}
    with contextlib.ExitStack() as stack:
        pairs = {}
        for number, target in enumerate(targets):
            is_homing = target in builds
            proxy = start_homing(target, number, row, stack) if is_homing else stack.enter_context(
                Running(target, number))
            one_round = row.load(proxy, programs, stack)
            one_round()
            pairs[target.name] = proxy, one_round
        for target in proxy_rig.turns(targets, rounds):
            proxy, one_round = pairs[target.name]
            before = proxy_deliveries.cpu(proxy)
            one_round()
            found[target.name].append((proxy_deliveries.cpu(proxy) - before) * row.scale)
    for name, values in found.items():
        print(f"{row.name}: {name} {statistics.median(values):.2f} {row.unit}", file=sys.stderr)
    return found


def cells(row: Row, found: dict[str, list[float]], others: list[str]) -> list[str]:
    ratios = {name: figures.ratios(found["homing"], found[name]) for name in others if name in found}
    limits = {name: limit for name, limit in DAY_LIMITS.items() if row is DAY and name in ratios}
    own = f"{statistics.median(found['homing']):.{2 if row.unit == 's' else 1}f} {row.unit}"
    return [row.name, own, *(figures.spread(ratios[name]) if name in ratios else "" for name in others),
            ", ".join(f"{name}: {figures.verdict(ratios[name], limit)}" for name, limit in limits.items())]


def table(builds: list[Target], names: set[str], rounds: int, programs: Programs) -> str:
    """Measures the builds beside the other proxies with these names."""
    others = [name for name in ("other build", *OTHERS) if name in names]
    with proxy_deliveries.backends(), proxy_rig.backends(programs.loadgen, full_handshakes=True):
        rows = [cells(row, measure(row, builds, names, rounds, programs), others) for row in ROWS]
    return str(figures.table(["CPU time", "Homing", *(f"Homing / {name}" for name in others), "reached"], rows))


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=site`, {rounds} rounds in turns. {proxy_rig.about_medians(rounds)} "
         "The method is that of [mail proxies](#mail-proxies). Homing is one of a ring of three, with a secret, leases "
         "and health votes. An upload is an APPEND of 10 MB."),
        ("With TLS on both sides Homing and Dovecot reach the backends by STARTTLS, and HAProxy by implicit TLS. All "
         "verify the backends' ECDSA P-256 certificate by its CA. nginx has no TLS to mail backends. The backends "
         "resume sessions, except in the row with full handshakes. A resumed session needs no new verification."),
        ("The backends list their capabilities at the login, as Dovecot does. For scanned uploads they list none, so "
         "Homing must search each message for `UNAUTHENTICATE`."),
        (f"A round of the mixed day has a command from each of {PHONES:,} idle phones, {PHONE_LOGINS} resumed logins, "
         f"{WEBMAIL_VISITS} visits of a webmail with a full handshake and three commands, {DOWNLOADS} downloads of "
         f"10 MB, and {DELIVERIES} deliveries of 50 KB. IMAP clients have TLS, and backends have none. nginx and "
         "HAProxy relay LMTP as TCP, and HAProxy IMAP too, so there they keep no user on one backend."),
    ], text)
