"""The case `deliver` of `make bench-proxy`: the CPU time of an LMTP delivery, beside Dovecot 2.4's LMTP proxy.

Only the proxies are measured, so clients and backends are threads of this program.
"""

import contextlib
import dataclasses
import os
import pathlib
import socket
import socketserver
import statistics
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import figures
import proxy_rig
from proxy_rig import Running, Target

HEADING = "## LMTP proxies"
PORT = 24
# Name, bytes of a message, and deliveries of each client in a round.
CASES = [("10 KB", 10_000, 250), ("5 MB", 5_000_000, 5)]
# They keep their connections, as Postfix does under load. Dovecot has a process for each.
CLIENTS = 4
USERS = 1000
# Homing's share of Dovecot's CPU time, at most.
LIMIT = 0.33
# Seconds that any answer may take.
TIMEOUT = 60
OFFER = b"250-backend\r\n250-8BITMIME\r\n250-CHUNKING\r\n250-ENHANCEDSTATUSCODES\r\n250 PIPELINING\r\n"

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


class Backend(socketserver.StreamRequestHandler):
    """An LMTP server with Dovecot's extensions that stores nothing."""

    disable_nagle_algorithm = True
    # A message with fewer bytes is refused: a proxy has cut it.
    least = 0

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            self.wfile.write(b"220 backend ready\r\n")
            size = 0
            while words := self.rfile.readline().upper().split():
                answer = b"250 2.0.0 OK\r\n"
                if words[0] == b"LHLO":
                    answer = OFFER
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


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128


@contextlib.contextmanager
def backends() -> Iterator[None]:
    """Runs them. They and all threads that begin meanwhile have CPU 0."""
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {0})
    with contextlib.ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, cpus)
        for address in proxy_rig.BACKENDS:
            server = stack.enter_context(Server((address, PORT), Backend))
            threading.Thread(target=server.serve_forever, daemon=True).start()
            stack.callback(server.shutdown)
        yield


class Client:
    """Delivers as Postfix does: MAIL, RCPT and DATA in one write."""

    def __init__(self, address: str, first_user: int) -> None:
        self.socket = socket.create_connection((address, PORT), TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers = self.socket.makefile("rb")
        self.user = first_user
        self.say(b"", b"220")
        self.say(b"LHLO mx.example.org\r\n", b"250")

    def say(self, text: bytes, *codes: bytes) -> None:
        self.socket.sendall(text)
        for code in codes:
            answer = next((line for line in self.answers if line[3:4] != b"-"), b"")
            if not answer.startswith(code):
                raise RuntimeError(f"the proxy has answered {answer!r}, not {code!r}")

    def deliver(self, message: bytes, count: int) -> None:
        for _ in range(count):
            self.user = (self.user + 1) % USERS
            envelope = b"MAIL FROM:<shop@example.net>\r\nRCPT TO:<user%d@example.org>\r\nDATA\r\n" % self.user
            self.say(envelope, b"250", b"250", b"354")
            self.say(message, b"250")

    def close(self) -> None:
        self.answers.close()
        self.socket.close()


def message_of(size: int) -> bytes:
    """As an attachment in base64, with the final dot. From now on the backends refuse shorter ones."""
    message = b"Subject: bench\r\n\r\n" + (b"QUJD" * 19 + b"\r\n") * (size // 78)
    Backend.least = len(message)
    return message + b".\r\n"


def cpu(proxy: Running) -> float:
    """Seconds of all its processes, including those that have ended."""
    fields = pathlib.Path(f"/proc/{proxy.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return proxy_rig.cpu(proxy.process.pid) + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def one_round(proxy: Running, clients: list[Client], message: bytes, count: int) -> float:
    """Microseconds of CPU time for each delivery."""
    before = cpu(proxy)
    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(lambda client: client.deliver(message, count), clients))
    return (cpu(proxy) - before) / (count * len(clients)) * 1e6


def measure(targets: list[Target], rounds: int, size: int, count: int) -> dict[str, list[float]]:
    """All proxies run all the time, and work in turns."""
    message = message_of(size)
    found: dict[str, list[float]] = {target.name: [] for target in targets}
    with contextlib.ExitStack() as stack:
        pairs = {}
        for number, target in enumerate(targets):
            proxy = stack.enter_context(Running(target, number))
            clients = [stack.enter_context(contextlib.closing(Client(proxy.address, at * USERS // CLIENTS)))
                       for at in range(CLIENTS)]
            pairs[target.name] = proxy, clients
            one_round(proxy, clients, message, count)
        for target in proxy_rig.turns(targets, rounds):
            found[target.name].append(used := one_round(*pairs[target.name], message, count))
            print(f"deliver {size} bytes: {target.name} {used:.0f} µs", file=sys.stderr)
    return found


def table(builds: list[Target], rounds: int) -> str:
    """Measures each build of Homing beside Dovecot."""
    targets = [*(dataclasses.replace(build, text=HOMING, ports=(PORT,)) for build in builds), DOVECOT]
    rows = []
    with backends():
        for name, size, count in CASES:
            found = measure(targets, rounds, size, count)
            ratios = figures.ratios(found["homing"], found["dovecot"])
            times = [f"{statistics.median(used):,.0f} µs" for used in found.values()]
            rows.append([f"delivery of {name}", *times, figures.spread(ratios), LIMIT, figures.verdict(ratios, LIMIT)])
    names = [target.name for target in targets]
    return str(figures.table(["CPU time", *names, "Homing / Dovecot", "at most", "reached"], rows))


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=deliver`, {rounds} rounds in turns. {proxy_rig.about_medians(rounds)} "
         f"{CLIENTS} clients keep their connections, and send each message by DATA to one of {USERS:,} users, "
         "without TLS. The backends offer CHUNKING and store nothing. The proxy has one CPU, and all its processes "
         "count. Dovecot is the 2.4 of Debian 13, with a static passdb."),
    ], text)
