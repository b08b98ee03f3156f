"""The case `deliver` of `make bench-proxy`: the CPU time of an LMTP delivery, beside Dovecot 2.4's LMTP proxy.

Only the proxies are measured, so the backends are threads of this program. loadgen delivers.
"""

import contextlib
import dataclasses
import os
import pathlib
import socketserver
import ssl
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator

import figures
import proxy_rig
import proxy_targets
from proxy_rig import Running, Target

HEADING = "## LMTP proxies"
PORT = 24
# They keep their connections, as Postfix does under load. Dovecot has a process for each.
CLIENTS = 4
USERS = 1000
GREETING = b"220 backend ready\r\n"
# As Dovecot 2.4 answers a proxy that it trusts. The gap is for STARTTLS.
OFFER = (b"250-backend\r\n250-8BITMIME\r\n250-CHUNKING\r\n250-ENHANCEDSTATUSCODES\r\n250-PIPELINING\r\n%s"
         b"250-XCLIENT ADDR PORT PROTO HELO LOGIN SESSION CLIENT-TRANSPORT TTL TIMEOUT DESTNAME\r\n"
         b"250 XRCPTFORWARD\r\n")


@dataclasses.dataclass(frozen=True)
class Case:
    """A row of the table."""

    name: str
    # Bytes of a message.
    size: int
    # Deliveries of each client in a round.
    count: int
    # Homing's share of Dovecot's CPU time, at most.
    limit: float
    has_starttls: bool = False


CASES = [
    Case("delivery of 10 KB", 10_000, 250, 0.15),
    Case("delivery of 10 KB with STARTTLS to the backend", 10_000, 250, 0.10, has_starttls=True),
    Case("delivery of 5 MB", 5_000_000, 5, 0.33),
]

HOMING = """
director_mail_servers = "{backends}"
user = "nobody"

[[listener]]
type = "lmtp"
address = "{address}:24"
allow = ["127.0.0.0/8"]
"""
DOVECOT = Target("dovecot", "dovecot.conf", """
dovecot_config_version = 2.4.1
dovecot_storage_version = 2.4.1
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/dovecot.log
protocols = lmtp
listen = {address}
ssl = no
ssl_client_ca_file = {dir}/ca.pem
lmtp_proxy = yes
passdb static {{
  fields {{
    nopassword = y
    proxy = y
    host = {auth}
    port = 24
  }}
}}
service lmtp {{
  restart_request_count = unlimited
  inet_listener lmtp {{
    port = 24
  }}
}}
""", ["dovecot", "-F", "-c", "{file}"], ports=(PORT,))
DOVECOT_WITH_STARTTLS = dataclasses.replace(
    DOVECOT, text=DOVECOT.text.replace("    proxy = y\n", "    proxy = y\n    starttls = yes\n"))


class Backend(socketserver.StreamRequestHandler):
    """An LMTP server with Dovecot's extensions that stores nothing. Like Dovecot, it writes each reply by itself."""

    disable_nagle_algorithm = True
    # A message with fewer bytes is refused: a proxy has cut it.
    least = 0
    # If set, STARTTLS is offered, and MAIL needs it.
    tls: ssl.SSLContext | None = None

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError, ssl.SSLError), contextlib.ExitStack() as stack:
            self.wfile.write(GREETING)
            size = 0
            offered_tls = self.tls
            while words := self.rfile.readline().upper().split():
                answer = b"250 2.0.0 OK\r\n"
                if words[0] == b"LHLO":
                    answer = OFFER % (b"250-STARTTLS\r\n" if offered_tls else b"")
                elif words[0] == b"XCLIENT":
                    answer = GREETING
                elif words[0] == b"STARTTLS" and offered_tls:
                    self.wfile.write(b"220 2.0.0 Begin TLS\r\n")
                    self.request = stack.enter_context(offered_tls.wrap_socket(self.request, server_side=True))
                    self.setup()
                    offered_tls = None
                    continue
                elif words[0] == b"MAIL" and offered_tls:
                    answer = b"530 5.7.0 STARTTLS first\r\n"
                elif words[0] == b"MAIL":
                    size = 0
                elif words[0] in (b"BDAT", b"DATA"):
                    size += self.read_data() if words[0] == b"DATA" else len(self.rfile.read(int(words[1])))
                    if words[-1] in (b"DATA", b"LAST"):
                        answer = b"250 2.0.0 Saved\r\n" if size >= self.least else b"554 5.6.0 Too short\r\n"
                elif words[0] == b"QUIT":
                    self.wfile.write(b"221 2.0.0 Bye\r\n")
                    return
                self.wfile.write(answer)

    def read_data(self) -> int:
        """Returns the size. Nothing follows a message before its answer."""
        self.wfile.write(b"354 OK\r\n")
        size, tail = 0, b""
        while not tail.endswith(b"\r\n.\r\n") and (piece := self.rfile.read1(1 << 20)):
            size, tail = size + len(piece), tail[-4:] + piece[-5:]
        return size


def server_tls() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with tempfile.TemporaryDirectory() as folder:
        proxy_rig.backend_certificate().write(pathlib.Path(folder))
        context.load_cert_chain(f"{folder}/backend.pem")
    return context


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


@contextlib.contextmanager
def backends(tls: ssl.SSLContext | None = None) -> Iterator[None]:
    """Runs them. They and all threads that begin meanwhile have CPU 0."""
    Backend.tls = tls
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {0})
    with contextlib.ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, cpus)
        for address in proxy_rig.BACKENDS:
            server = stack.enter_context(Server((address, PORT), Backend))
            threading.Thread(target=server.serve_forever, daemon=True).start()
            stack.callback(server.shutdown)
        yield


def deliver(loadgen: pathlib.Path, address: str, size: int, count: int, clients: int = CLIENTS) -> None:
    """Delivers as Postfix does: MAIL, RCPT and DATA in one write. The backends refuse shorter messages."""
    # A message is up to a line shorter than its size.
    Backend.least = size - 78
    accounts = "".join(f"user{number}@example.org:none\n" for number in range(USERS))
    done = subprocess.run([loadgen, "run", f"--target=lmtp:{address}:{PORT}", "--accounts=/dev/stdin", "--warm-up=0",
                           f"--connections={clients}", f"--lookups={count}", f"--mail-size={size}"],
                          input=accounts, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"deliveries have failed:\n{done.stdout}{done.stderr}")


def cpu(proxy: Running) -> float:
    """Seconds of all its processes, including those that have ended."""
    fields = pathlib.Path(f"/proc/{proxy.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return proxy_rig.cpu(proxy.process.pid) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def one_round(proxy: Running, loadgen: pathlib.Path, case: Case) -> float:
    """Microseconds of CPU time for each delivery."""
    before = cpu(proxy)
    deliver(loadgen, proxy.address, case.size, case.count * CLIENTS)
    return (cpu(proxy) - before) / (case.count * CLIENTS) * 1e6


def measure(targets: list[Target], rounds: int, loadgen: pathlib.Path, case: Case) -> dict[str, list[float]]:
    """All proxies run all the time, and work in turns."""
    found: dict[str, list[float]] = {target.name: [] for target in targets}
    with contextlib.ExitStack() as stack:
        proxies = {target.name: stack.enter_context(Running(target, number)) for number, target in enumerate(targets)}
        for proxy in proxies.values():
            one_round(proxy, loadgen, case)
        for target in proxy_rig.turns(targets, rounds):
            found[target.name].append(used := one_round(proxies[target.name], loadgen, case))
            print(f"deliver {case.size} bytes: {target.name} {used:.0f} µs", file=sys.stderr)
    return found


def homing_for(case: Case, build: Target, settings: str = "") -> Target:
    """A named CA makes STARTTLS a requirement."""
    verify = proxy_targets.VERIFY if case.has_starttls else ""
    return dataclasses.replace(build, text=settings + verify + HOMING, ports=(PORT,))


def table(builds: list[Target], rounds: int, loadgen: pathlib.Path) -> str:
    """Measures each build of Homing beside Dovecot."""
    rows = []
    for case in CASES:
        homings = [homing_for(case, build) for build in builds]
        dovecot = DOVECOT_WITH_STARTTLS if case.has_starttls else DOVECOT
        with backends(server_tls() if case.has_starttls else None):
            found = measure([*homings, dovecot], rounds, loadgen, case)
        ratios = figures.ratios(found["homing"], found["dovecot"])
        times = [f"{statistics.median(used):,.0f} µs" for used in found.values()]
        rows.append([case.name, *times, figures.spread(ratios), case.limit, figures.verdict(ratios, case.limit)])
    names = [target.name for target in [*builds, DOVECOT]]
    return str(figures.table(["CPU time", *names, "Homing / Dovecot", "at most", "reached"], rows))


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=deliver`, {rounds} rounds in turns. {proxy_rig.about_medians(rounds)} "
         f"{CLIENTS} clients keep their connections for a round, and send each message by DATA to one of "
         f"{USERS:,} users, without TLS. The backends offer CHUNKING and XCLIENT, and store nothing. With STARTTLS "
         "both proxies verify their certificate. The proxy has one CPU, and all its processes count. Dovecot is the "
         "2.4 of Debian 13, with a static passdb."),
    ], text)
