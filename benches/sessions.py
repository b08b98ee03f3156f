#!/usr/bin/env python3
"""`make bench-sessions`: what 1,000,000 idle sessions cost, beside 100,000.

    benches/sessions.py [--rounds 20] [--sessions 1000000] [--only domain|memory|requests] [--handshake full]

The program is Homing with clients and backends in memory (benches/in_memory). Operators' requests take the real way.
The part `requests` times them; the part `memory` measures the process with sessions that have TLS. The part
`domain` compares a hash by domain with one by user, for a tenth of the sessions.
A run with the usual sizes writes its sections of benches/results.md; any other is only printed. Needs 2 GB of memory.
"""

import argparse
import contextlib
import http.client
import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import figures
import proxy_rig

PROGRAM = proxy_rig.RELEASE / "examples/homing_in_memory"
HEADING = "## A million sessions"
MEMORY_HEADING = "## Memory of a million sessions"
DOMAIN_HEADING = "## One large domain"
# Bytes of the whole process for each of a million sessions with TLS.
MEMORY_LIMIT = 1100
HANDSHAKES = {"resumed": "a resumed TLS 1.2 handshake", "full": "a full TLS 1.3 handshake"}
BACKENDS = [f"{proxy_rig.NET}.3.{number}" for number in range(1, 101)]
CONFIG = """
{settings}
director_mail_servers = "{backends}"
cores = 1
kick_service = "none"
director_user_kick_delay = "0 s"

[[listener]]
type = "imap"
address = "{address}:1143"
ssl = {ssl}

[[listener]]
type = "http"
path = "{folder}/http"
mode = "0600"

[[listener]]
type = "admin"
path = "{folder}/admin"
"""
UNLIMITED = 'mail_unlimited_networks = "127.0.0.0/8"'
TEMPLATES = ("%Lu", "%Ld")
DOMAIN_ROUNDS = 6
# A new session has timers for its first ten seconds.
SETTLE_SECONDS = 15
IDLE_SECONDS = 3
# Each round takes the median of this many requests.
REQUESTS = 5
FLUSHES = 6
# For a million full handshakes.
LIMIT_SECONDS = 1200


class Proxy:
    """A running Homing whose sessions are in memory."""

    def __init__(self, process: subprocess.Popen[str], folder: pathlib.Path, sessions: int) -> None:
        self.process, self.folder, self.sessions = process, folder, sessions
        self.kicked = 0
        self.flushed = 0

    def ask(self, path: str, method: str = "GET") -> bytes:
        connection = http.client.HTTPConnection("homing")
        connection.sock = socket.socket(socket.AF_UNIX)
        with contextlib.closing(connection):
            connection.sock.settimeout(LIMIT_SECONDS)
            connection.sock.connect(str(self.folder / "http"))
            connection.request(method, path)
            response = connection.getresponse()
            answer = response.read()
        if response.status >= 300:
            sys.exit(f"{path}: {response.status} {answer.decode()}")
        return answer

    def count(self) -> int:
        """The IMAP sessions, as the metrics have them."""
        name = 'homing_mail_sessions{protocol="imap"} '
        lines = self.ask("/metrics").decode().splitlines()
        return next(int(float(line.removeprefix(name))) for line in lines if line.startswith(name))

    def wait(self, what: str, is_reached: Callable[[], bool], pause: float) -> None:
        end = time.monotonic() + LIMIT_SECONDS
        while not is_reached():
            if time.monotonic() > end or self.process.poll() is not None:
                sys.exit(f"{what} has failed:\n{(self.folder / 'log').read_text()[-2000:]}")
            time.sleep(pause)

    def longest_turn(self) -> float:
        """Milliseconds of CPU time, since the last call."""
        assert self.process.stdin and self.process.stdout
        print(file=self.process.stdin, flush=True)
        return int(self.process.stdout.readline()) / 1e6

    def scrape(self) -> None:
        self.ask("/metrics")

    def first_page(self) -> None:
        if len(json.loads(self.ask("/api/v1/sessions?limit=1"))["items"]) != 1:
            sys.exit("the first page is empty")

    def top(self) -> None:
        command = [f"/proc/{self.process.pid}/exe", "top", "--once", "--json", "-a", str(self.folder / "admin")]
        shown = subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=LIMIT_SECONDS)
        if not json.loads(shown.stdout)["backends"]:
            sys.exit("top shows no backend")

    def kick(self) -> None:
        self.kicked += 1
        self.ask(f"/api/v1/users/user{self.kicked}@example.org/kick", "POST")

    def suspend(self, count: int) -> None:
        """By the admin socket. The HTTP API would ask the ring for each user's sessions, which has a rate limit."""
        with socket.socket(socket.AF_UNIX) as admin, admin.makefile("rw") as lines:
            admin.settimeout(LIMIT_SECONDS)
            admin.connect(str(self.folder / "admin"))
            print("VERSION\tdirector-doveadm\t1\t0", file=lines, flush=True)
            lines.readline()
            for number in range(count):
                request = {"ChangeSuspension": {"user": f"former{number}@example.org", "why": "has left"}}
                print(f"HOMING-REQUEST\t{json.dumps(request)}", file=lines, flush=True)
                if not (reply := lines.readline()).startswith('{"Ok"'):
                    sys.exit(f"a suspension is refused: {reply}")

    def flush(self) -> float:
        """Takes the next backend down and moves its users. Returns microseconds of CPU time for each session."""
        backend = BACKENDS[self.flushed]
        self.flushed += 1
        before, began = self.count(), proxy_rig.cpu(self.process.pid)
        self.ask(f"/api/v1/backends/{backend}/down", "POST")
        self.ask(f"/api/v1/backends/{backend}/flush", "POST")
        page = f"/api/v1/sessions?limit=1&backend={backend}"
        self.wait("the flush", lambda: not json.loads(self.ask(page))["items"], 0.1)
        used = proxy_rig.cpu(self.process.pid) - began
        if not (moved := before - self.count()):
            sys.exit(f"{backend} had no session to flush: give more --sessions")
        return used * 1e6 / moved


@contextlib.contextmanager
def filled(program: pathlib.Path, sessions: int, number: int, handshake: str = "",
           settings: str = UNLIMITED) -> Iterator[Proxy]:
    """`handshake`: that of the clients, if they have TLS."""
    with tempfile.TemporaryDirectory(prefix="bench-") as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        if os.geteuid() == 0:
            settings += '\nuser = "nobody"'
        config = CONFIG.format(backends=" ".join(BACKENDS), address=f"{proxy_rig.NET}.1.{number}", folder=folder,
                               ssl=json.dumps(bool(handshake)), settings=settings)
        (folder / "homing.toml").write_text(config)
        command = [str(program), "run", "--config", str(folder / "homing.toml")]
        environment = {"SESSIONS": str(sessions), "HOMING_ADMIN_SOCKET": "", "STATE_DIRECTORY": ""}
        environment |= {"TLS": handshake} if handshake else {}
        with (folder / "log").open("w") as log, subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log,
                text=True) as process:
            try:
                proxy = Proxy(process, folder, sessions)
                proxy.wait("the start", (folder / "http").exists, 0.1)
                proxy.wait("the logins", lambda: proxy.count() == sessions, 0.5)
                yield proxy
            finally:
                process.kill()


def timed(act: Callable[[Proxy], None], proxy: Proxy) -> float:
    """The median time of a request at the client, in milliseconds."""
    times = []
    for _ in range(REQUESTS):
        began = time.perf_counter()
        act(proxy)
        times.append((time.perf_counter() - began) * 1000)
    return statistics.median(times)


def idle(proxies: list[Proxy], rounds: int) -> list[str]:
    found: list[list[float]] = [[] for _ in proxies]
    for _ in range(rounds):
        began, before = time.monotonic(), [proxy_rig.cpu(proxy.process.pid) for proxy in proxies]
        time.sleep(IDLE_SECONDS)
        for proxy, values, used in zip(proxies, found, before, strict=True):
            values.append((proxy_rig.cpu(proxy.process.pid) - used) / (time.monotonic() - began) * 100)
    cells = [figures.spread(values, "{:.2f} %") for values in found]
    return ["idle, share of a core", *cells, "", "under 2 %", verdict(statistics.median(found[1]) < 2)]


def request(title: str, act: Callable[[Proxy], None], proxies: list[Proxy], rounds: int) -> list[str]:
    found: dict[Proxy, list[float]] = {proxy: [] for proxy in proxies}
    for number in range(rounds):
        for proxy in proxies[::-1] if number % 2 else proxies:
            found[proxy].append(timed(act, proxy))
    few, many = found.values()
    ratios = figures.ratios(many, few)
    is_reached = statistics.median(ratios) <= 2 or statistics.median(many) < 1
    cells = [figures.spread(values, "{:.2f} ms") for values in (few, many)]
    return [title, *cells, figures.spread(ratios), "ratio 2, or under 1 ms", verdict(is_reached)]


def turns(title: str, proxies: list[Proxy]) -> list[str]:
    longest = [proxy.longest_turn() for proxy in proxies]
    return [f"longest turn {title}", *(f"{it:.1f} ms" for it in longest), "", "10 ms", verdict(max(longest) <= 10)]


def verdict(is_reached: bool) -> str:
    return "yes" if is_reached else "**no**"


def measure(proxies: list[Proxy], rounds: int) -> str:
    time.sleep(SETTLE_SECONDS)
    rows = [turns("during the logins", proxies), idle(proxies, rounds)]
    requests = {"scrape": Proxy.scrape, "first page": Proxy.first_page, "`homing top`": Proxy.top,
                "kick by name": Proxy.kick}
    for title, act in requests.items():
        rows.append(request(title, act, proxies, rounds))
    for proxy in proxies:
        if (left := proxy.count()) != proxy.sessions - proxy.kicked:
            sys.exit(f"{left} of {proxy.sessions} sessions are left after {proxy.kicked} kicks")
    rows.append(turns("while idle, and under these requests", proxies))
    few, many = zip(*([proxy.flush() for proxy in proxies] for _ in range(FLUSHES)), strict=True)
    cells = [figures.spread(values, "{:.0f} µs") for values in (few, many)]
    rows.append(["flush of one backend, CPU time for each session", *cells, figures.spread(figures.ratios(many, few)),
                 "", ""])
    rows.append(turns("during the flushes", proxies))
    return figures.table(["", *(f"{proxy.sessions:,}" for proxy in proxies), "ratio", "target", "reached"], rows)


def memory(program: pathlib.Path, sessions: int, handshake: str) -> str:
    """One process after the other. The smaller one gives the slope."""
    counts, used = [sessions // 10, sessions], []
    for number, count in enumerate(counts):
        began = time.monotonic()
        with filled(program, count, number + 1, handshake) as proxy:
            print(f"{count:,} logins in {time.monotonic() - began:.0f} s", file=sys.stderr)
            time.sleep(SETTLE_SECONDS)
            used.append(proxy_rig.memory(proxy.process.pid))
            if (left := proxy.count()) != count:
                sys.exit(f"{left} of {count} sessions are left")
    slope, limit = (used[1] - used[0]) / (counts[1] - counts[0]), MEMORY_LIMIT * sessions
    row = ["idle sessions, TLS", *(f"{it / 1e6:,.0f} MB" for it in used), f"{slope / 1000:.2f} KB",
           f"{limit / 1e6:,.0f} MB", verdict(used[1] <= limit)]
    return figures.table(["memory", *(f"{it:,}" for it in counts), "each further one", "at most", "reached"], [row])


def in_domain(program: pathlib.Path, sessions: int, settings: str) -> tuple[float, float]:
    """Returns the CPU time of a login in microseconds, and of an idle second in milliseconds."""
    with filled(program, sessions, 1, settings=settings) as proxy:
        pid = proxy.process.pid
        logins = proxy_rig.cpu(pid)
        if (kept := json.loads(proxy.ask("/api/v1/suspensions?limit=1"))["total"]) != sessions // 10:
            sys.exit(f"{kept} of {sessions // 10} suspensions are in force")
        time.sleep(SETTLE_SECONDS)
        began, before = time.monotonic(), proxy_rig.cpu(pid)
        time.sleep(2 * IDLE_SECONDS)
        return logins / sessions * 1e6, (proxy_rig.cpu(pid) - before) / (time.monotonic() - began) * 1000


def domain(program: pathlib.Path, sessions: int, rounds: int) -> str:
    """The suspensions are in the saved state, so they are in force before the first login."""
    found: dict[str, list[tuple[float, float]]] = {template: [] for template in TEMPLATES}
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        pathlib.Path(folder).chmod(0o777)
        settings = {template: f'director_username_hash = "{template}"\nstate_path = "{folder}/{template[1:]}"'
                    for template in TEMPLATES}
        for lines in settings.values():
            with filled(program, 0, 1, settings=lines) as proxy:
                proxy.suspend(sessions // 10)
                proxy.process.terminate()
                proxy.process.wait(LIMIT_SECONDS)
        for number in range(rounds):
            for template in TEMPLATES[::-1] if number % 2 else TEMPLATES:
                found[template].append(in_domain(program, sessions, settings[template]))
    rows = []
    for column, (title, form) in enumerate([("a login", "{:.1f} µs"), ("an idle second", "{:.1f} ms")]):
        by_user, by_domain = ([it[column] for it in found[template]] for template in TEMPLATES)
        ratios = figures.ratios(by_domain, by_user)
        rows.append([title, figures.spread(by_user, form), figures.spread(by_domain, form), figures.spread(ratios),
                     "2", verdict(statistics.median(ratios) <= 2)])
    return figures.table(["CPU time", *(f"`{it}`" for it in TEMPLATES), "ratio", "at most", "reached"], rows)


def write_domain(text: str, sessions: int) -> None:
    proxy_rig.write(DOMAIN_HEADING, [
        (f"Written by `{proxy_rig.command()}`, {DOMAIN_ROUNDS} rounds in turns. One domain has {sessions:,} users "
         f"with a session each, and {sessions // 10:,} suspended users. All log in from one address, under the limit "
         "for a user's sessions. Clients and backends are in memory. A login's share includes the start."),
    ], text, PROGRAM)


def write_requests(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-sessions`, {rounds} rounds in turns, and {FLUSHES} for the flush. Two "
         f"whole processes run side by side, each with one mail thread and {len(BACKENDS)} backends. Each session "
         "has its own user. Clients and backends are in memory, so the kernel's part is missing."),
        ("Requests are timed at the client. All but `top` go by HTTP. Idle time is that of the whole process, before "
         "the first refresh of a user. A turn is the CPU time of the mail thread between two waits. A virtual machine "
         "may count the pauses of its host as CPU time."),
    ], text, PROGRAM)


def write_memory(text: str, handshake: str) -> None:
    proxy_rig.write(MEMORY_HEADING, [
        (f"Written by `{proxy_rig.command()}`. The figure is the proportional set size of the whole process, with its "
         "user table. Each session has its own user, and TLS towards the client. "
         f"Each client makes {HANDSHAKES[handshake]}, and logs in."),
        ("Clients and backends are in memory, and take 16 bytes a session. So the kernel's sockets are missing, and so "
         "is what the io_uring or epoll driver keeps for each. [Mail proxies](#mail-proxies) has the slope with real "
         "sockets."),
    ], text, PROGRAM)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--sessions", type=int, default=1_000_000)
    parser.add_argument("--only", choices=["domain", "memory", "requests"])
    parser.add_argument("--handshake", choices=HANDSHAKES, default="resumed", help="of the clients in the part memory")
    parser.add_argument("--program", type=pathlib.Path, default=PROGRAM)
    options = parser.parse_args()
    if options.rounds < 1 or options.sessions < 1000 * (1 if options.only == "memory" else options.rounds):
        parser.error("--rounds must be at least 1, and each round needs 1,000 --sessions")
    writes = all(getattr(options, name) == parser.get_default(name) for name in ("sessions", "program"))
    if options.only in (None, "domain"):
        print(text := domain(options.program, options.sessions // 10, min(options.rounds, DOMAIN_ROUNDS)))
        if writes:
            write_domain(text, options.sessions // 10)
    if options.only in (None, "requests"):
        with (filled(options.program, options.sessions // 10, 1) as few,
              filled(options.program, options.sessions, 2) as many):
            print(text := measure([few, many], options.rounds))
        if writes:
            write_requests(text, options.rounds)
    if options.only in (None, "memory"):
        print(text := memory(options.program, options.sessions, options.handshake))
        if writes:
            write_memory(text, options.handshake)


if __name__ == "__main__":
    main()
