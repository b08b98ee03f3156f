#!/usr/bin/env python3
"""`make bench-counts`: the work of a login, a wrong password, an exchange and a lookup; memory of an idle session.

    benches/counts.py [--homing PROGRAM] [--beside OTHER | --record] [--only instructions,io_uring,epoll,memory]

Unlike times, these counts hardly depend on other work of the machine. They are compared with the record in
benches/results.md, which also has the method, or with the counts of another build. The exit status is 1 if one has
grown by more than 3 %. Needs valgrind, strace, a C compiler, and a kernel that allows io_uring.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import ctypes
import dataclasses
import functools
import ipaddress
import itertools
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import backend_trust
import figures
import lockstep
import proxy_rig
from backend_trust import Trust
from lockstep import Backend, LoadError, LoginProcess, MailClient, Pause, Thread
from proxy_rig import Running

HEADING = "## Counts"
# Percent by which a count may grow.
LIMIT = 3.0
# Atomic operations are few, so timers show in them. Less than this much growth is noise.
ATOMICS_NOISE = 0.5
PLAIN_PORT, TLS_PORT = 1143, 1993
MAIL_THREAD, LOOKUP_THREAD = "mail-0", "serve-0*"
USER = "user@example.org"
# The larger of the two sizes; lookups are as many as exchanges. The warm-up and the smaller size have a tenth.
LOGINS, EXCHANGES = 100, 1000
FEW_SESSIONS, MANY_SESSIONS = 1000, 5000
# The entries of Homing's list of failed logins.
KEPT_FAILURES = 256
FIRST_GUESSER = ipaddress.IPv4Address(f"{proxy_rig.NET}.64.1")
CONFIG = """
director_mail_servers = "{backend}"
imap_backend_port = {port}
cores = 1
io_driver = "{driver}"
auth_login_path = "{{dir}}/auth"
auth_userdb_path = "{{dir}}/userdb"
kick_service = "none"
# Descriptors for login processes are reserved, and would be missing for the idle sessions.
client_limit = 100
login_plain_networks = "127.0.0.0/8"
ssl_server_cert_file = "{{dir}}/cert.pem"
ssl_server_key_file = "{{dir}}/key.pem"
{more}

# The default checks would fall into one size, and not into the other.
[[health_check]]
protocol = "imap"
port = {port}
interval = "1 hour"

[[listener]]
type = "imap"
address = "{{address}}:{plain_port}"
ssl = false

[[listener]]
type = "imap"
address = "{{address}}:{tls_port}"
ssl = true

[[listener]]
type = "login"
path = "{{dir}}/login"
mode = "0666"
"""
INSTRUCTIONS = "instructions"
ATOMICS = "atomic operations"
URING_CALLS = "system calls, io_uring"
URING_OPERATIONS = "io_uring operations"
EPOLL_CALLS = "system calls, epoll"
BYTES = "bytes"
COLUMNS = [INSTRUCTIONS, ATOMICS, URING_CALLS, URING_OPERATIONS, EPOLL_CALLS, BYTES]

# By row and column.
Counts = dict[tuple[str, str], float]
# What a thread has done since its start, by column.
Totals = dict[str, int]


def instructions(proxy: Running, thread: Thread) -> Totals:
    """Has callgrind write a further dump of this thread, and adds up all dumps."""

    def totals() -> list[tuple[bytes, bytes]]:
        return [total for dump in proxy.folder.glob("dumps/callgrind.*")
                for total in re.findall(rb"\ntotals: (\d+) ?(\d*)\n", dump.read_bytes()[-100:])]

    known = len(totals())
    ctypes.CDLL(None).tgkill(proxy.process.pid, thread.tid, signal.SIGWINCH)
    deadline = time.monotonic() + lockstep.TIMEOUT
    while len(found := totals()) == known:
        if time.monotonic() > deadline:
            raise LoadError("callgrind writes no dump")
        time.sleep(0.05)
    # Callgrind leaves out a zero at the end of a line.
    return {column: sum(int(total[at] or 0) for total in found) for at, column in enumerate((INSTRUCTIONS, ATOMICS))}


def traced_calls(proxy: Running, thread: Thread) -> list[str]:
    """The system calls that this thread has begun, as strace writes them."""
    return re.findall(rf"^{thread.tid} +(\w+\(.*)", (proxy.folder / "trace").read_text(), re.MULTILINE)


def epoll_calls(proxy: Running, thread: Thread) -> Totals:
    return {EPOLL_CALLS: len(traced_calls(proxy, thread))}


def uring_calls(proxy: Running, thread: Thread) -> Totals:
    """A send or a receive by io_uring is no system call. So the operations that are submitted count too."""
    calls = traced_calls(proxy, thread)
    submitted = [int(call.split(", ")[1], 0) for call in calls if call.startswith("io_uring_enter(")]
    return {URING_CALLS: len(calls), URING_OPERATIONS: sum(submitted)}


@dataclasses.dataclass(frozen=True)
class Tool:
    """How Homing runs for one part of the bench."""

    driver: str
    # A command that becomes Homing, with the same process ID.
    wrapper: tuple[str, ...] = ()
    # `None`: the part measures memory.
    totals: Callable[[Running, Thread], Totals] | None = None
    allows_sandbox: bool = True


STRACE = ("strace", "--daemonize", "--follow-forks", "--quiet=all", "--raw=all", "--output={dir}/trace")
# Homing writes the dumps when it has given up root's rights.
CALLGRIND = ("sh", "-ec", """
    cc -shared -fPIC -o {dir}/preload.so "$0"
    mkdir -m 1777 {dir}/dumps
    LD_PRELOAD={dir}/preload.so exec valgrind --quiet --vgdb=no --tool=callgrind --separate-threads=yes \\
        --collect-bus=yes --callgrind-out-file={dir}/dumps/callgrind "$@"
""", str(proxy_rig.ROOT / "benches/under_callgrind.c"))
TOOLS = {
    # Valgrind stops all threads while one waits for io_uring, and knows neither Landlock nor seccomp.
    "instructions": Tool("epoll", CALLGRIND, instructions, allows_sandbox=False),
    "io_uring": Tool("io_uring", STRACE, uring_calls),
    "epoll": Tool("epoll", STRACE, epoll_calls),
    "memory": Tool("io_uring"),
}


@dataclasses.dataclass(frozen=True)
class Job:
    """One part of the bench for one program. Its number gives it addresses of its own."""

    program: pathlib.Path
    tool: Tool
    number: int
    # `None`: the backend has no TLS.
    trust: Trust | None = None


@contextlib.contextmanager
def started(job: Job, tls: ssl.SSLContext | None = None, more: str = "",
            pins: str = "") -> Iterator[tuple[Running, Backend]]:
    if os.geteuid() == 0:
        more += 'user = "nobody"\n'
    if not job.tool.allows_sandbox:
        more += "sandbox = false\n"
    backend = Backend(proxy_rig.BACKENDS[0], tls)
    text = CONFIG.format(backend=proxy_rig.BACKENDS[0], port=backend.port, driver=job.tool.driver, more=more,
                         plain_port=PLAIN_PORT, tls_port=TLS_PORT)
    target = proxy_rig.homing(job.program)
    pinning = ["sh", "-ec", 'echo "$0" > {dir}/homing.pins; exec "$@"', pins] if pins else []
    target = dataclasses.replace(target, text=text, command=[*pinning, *job.tool.wrapper, *target.command],
                                 cpus=",".join(map(str, os.sched_getaffinity(0))), ports=(PLAIN_PORT, TLS_PORT))
    with Running(target, job.number, f"{proxy_rig.NET}.4") as proxy:
        try:
            yield proxy, backend
        except (LoadError, OSError, subprocess.SubprocessError) as error:
            sys.exit(f"{job.program}: {error}\n{proxy.log.read_text()[-2000:]}")


def connector(proxy: Running, backend: Backend, has_tls: bool, pause: Pause) -> Callable[[], MailClient]:
    address = (proxy.address, TLS_PORT if has_tls else PLAIN_PORT)
    return functools.partial(MailClient, address, lockstep.tls_context() if has_tls else None, backend, pause)


class Meter:
    """Counts the work of one thread of Homing."""

    def __init__(self, proxy: Running, name: str, totals: Callable[[Running, Thread], Totals]) -> None:
        thread = Thread(proxy.process.pid, name)
        # A line for the log costs a wake-up only if the log's thread is idle. So the load waits for that one too.
        self.pause: Pause = functools.partial(lockstep.wait_until_idle, thread, Thread(proxy.process.pid, "log"))
        self.totals = functools.partial(totals, proxy, thread)

    def count(self, operation: Callable[[], None], size: int,
              finish: Callable[[], None] = lambda: None) -> dict[str, float]:
        """The counts of one operation, by column. Both sizes get the same time, so that periodic timers cancel.
        `finish` ends what the operations have left under way."""
        small = size // 10
        warm, _ = self.repeat(operation, finish, small, 0)
        first, seconds = self.repeat(operation, finish, size, 0)
        second, _ = self.repeat(operation, finish, small, seconds)
        return {column: ((first[column] - warm[column]) - (second[column] - first[column])) / (size - small)
                for column in warm}

    def repeat(self, operation: Callable[[], None], finish: Callable[[], None], times: int,
               at_least: float) -> tuple[Totals, float]:
        """Returns the totals afterwards, and the seconds that the operations have taken."""
        began = time.monotonic()
        for _ in range(times):
            operation()
        finish()
        seconds = time.monotonic() - began
        time.sleep(max(0.0, at_least - seconds))
        self.pause()
        return self.totals(), seconds


def log_in_and_hang_up(connect: Callable[[], MailClient]) -> None:
    client = connect()
    client.log_in(USER)
    client.hang_up()


def count_wrong_passwords(proxy: Running, backend: Backend, meter: Meter) -> dict[str, float]:
    """Each comes from a new address, for a new user. The answers are delayed, so they are read together."""
    numbers = itertools.count()
    waiting: list[MailClient] = []

    def guess() -> None:
        number = next(numbers)
        waiting.append(MailClient((proxy.address, PLAIN_PORT), None, backend, meter.pause, str(FIRST_GUESSER + number)))
        waiting[-1].guess(f"guess{number:05}@example.org")

    def read_answers() -> None:
        for client in waiting:
            client.expect(b"a", b"NO [AUTHENTICATIONFAILED]")
            meter.pause()
            client.socket.close()
        waiting.clear()

    meter.repeat(guess, read_answers, KEPT_FAILURES, 0)
    return meter.count(guess, LOGINS, read_answers)


def count_operations(job: Job, totals: Callable[[Running, Thread], Totals]) -> Counts:
    rows = {}
    with started(job) as (proxy, backend):
        meter = Meter(proxy, MAIL_THREAD, totals)
        for suffix, has_tls in ("", False), (", TLS", True):
            connect = connector(proxy, backend, has_tls, meter.pause)
            rows[f"login{suffix}"] = meter.count(functools.partial(log_in_and_hang_up, connect), LOGINS)
            client = connect()
            client.log_in(USER)
            rows[f"exchange{suffix}"] = meter.count(client.exchange, EXCHANGES)
            client.hang_up()
        # Delayed answers share their turns of the loop, so their system calls vary.
        if totals is instructions:
            rows["wrong password"] = count_wrong_passwords(proxy, backend, meter)
        meter = Meter(proxy, LOOKUP_THREAD, totals)
        login_process = LoginProcess(proxy.folder / "login", proxy.folder / "auth", meter.pause)
        rows["lookup"] = meter.count(functools.partial(login_process.look_up, USER), EXCHANGES)
    return {(row, column): count for row, columns in rows.items() for column, count in columns.items()}


def count_backend_tls(job: Job, trust: Trust) -> Counts:
    """The instructions of a plain client's login at a backend with TLS."""
    with tempfile.TemporaryDirectory() as folder:
        prepared = backend_trust.prepare(trust, proxy_rig.BACKENDS[0], pathlib.Path(folder))
        with started(job, *prepared) as (proxy, backend):
            meter = Meter(proxy, MAIL_THREAD, instructions)
            connect = connector(proxy, backend, False, meter.pause)
            counts = meter.count(functools.partial(log_in_and_hang_up, connect), LOGINS)
    return {(f"login, {trust.row}", INSTRUCTIONS): counts[INSTRUCTIONS]}


def anonymous_memory(pid: int) -> int:
    """Bytes. Pages of files are left out: their share depends on who else runs the program."""
    rollup = pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text()
    return int(re.findall(r"^Anonymous: +(\d+) kB", rollup, re.MULTILINE)[0]) * 1024


def idle_session(job: Job, has_tls: bool) -> float:
    """Bytes for each further session. Each has its own user."""
    with started(job) as (proxy, backend):
        connect = connector(proxy, backend, has_tls, lambda: None)
        clients: list[MailClient] = []
        used = []
        for size in FEW_SESSIONS, MANY_SESSIONS:
            while len(clients) < size:
                clients.append(connect())
                clients[-1].log_in(f"user{len(clients):05}@example.org")
            lockstep.wait_until_idle(Thread(proxy.process.pid, MAIL_THREAD))
            used.append(anonymous_memory(proxy.process.pid))
    return (used[1] - used[0]) / (MANY_SESSIONS - FEW_SESSIONS)


def run(job: Job) -> Counts:
    if job.trust:
        return count_backend_tls(job, job.trust)
    if job.tool.totals:
        return count_operations(job, job.tool.totals)
    return {("idle session", BYTES): idle_session(job, False), ("idle session, TLS", BYTES): idle_session(job, True)}


def measure(programs: list[pathlib.Path], tools: list[Tool]) -> list[Counts]:
    """The counts of each program. All jobs run at once, since they mostly wait."""
    parts: list[tuple[Tool, Trust | None]] = [(tool, None) for tool in tools]
    parts += [(tool, trust) for tool in tools if tool.totals is instructions for trust in backend_trust.ALL]
    with concurrent.futures.ProcessPoolExecutor(len(programs) * len(parts)) as pool:
        futures = [[pool.submit(run, Job(program, tool, index * len(parts) + number, trust))
                    for number, (tool, trust) in enumerate(parts)] for index, program in enumerate(programs)]
        return [dict(collections.ChainMap(*(future.result() for future in own))) for own in futures]


def text(count: float) -> str:
    return f"{count:,.0f}" if count >= 100 else f"{count:.2f}"


def table(cells: dict[tuple[str, str], str]) -> str:
    rows = sorted({row for row, _ in cells}, key=lambda row: (row.startswith("idle"), row))
    columns = [column for column in COLUMNS if any((row, column) in cells for row in rows)]
    return figures.table(["", *columns], [[row, *(cells.get((row, column), "") for column in columns)] for row in rows])


def recorded() -> Counts:
    """Reads the table that `record` has written."""
    section = proxy_rig.RESULTS.read_text().partition(f"\n{HEADING}\n")[2].partition("\n## ")[0]
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in section.splitlines() if line.startswith("| ")]
    return {(line[0], column): float(cell.replace(",", ""))
            for line in lines[1:] for column, cell in zip(lines[0][1:], line[1:], strict=True) if cell}


def record(counts: Counts, program: pathlib.Path) -> None:
    proxy_rig.write(HEADING, [
        ("Written by `make bench-counts RECORD=1`. Without `RECORD` it compares, and fails if a count has grown by "
         f"more than {LIMIT:.0f} %. `HOMING=PROGRAM` measures another build, and `BESIDE=PROGRAM` takes the place of "
         "this table. Use that with another compiler, C library or processor."),
        ("The counts are those of the thread that serves: `mail-0`, or `serve-0` for a lookup. The log's thread, the "
         "ring thread and the kernel's own work are not in them. The load sends one message at a time, and only when "
         "Homing is idle. So each message has a turn of the loop to itself, and a busy proxy needs fewer system calls. "
         f"Each count is the difference between {LOGINS} logins and a tenth of them, or between {EXCHANGES:,} "
         "exchanges or lookups and a tenth. Both sizes get the same time, so that periodic timers cancel. "
         "The timers of logins do not cancel: on an overloaded machine they add up to half a system call to a login."),
        ("A login is an IMAP session of a known user, from the connection to its end, with a plain backend. TLS is a "
         "full handshake of TLS 1.3 with the client, with P-256 for the group and the certificate. An exchange is a "
         "command of 30 bytes and an answer of 200. A lookup is a login process's request to auth, and the reply. "
         "A wrong password comes from a new address, while the list of failed logins is full."),
        ("In the rows of backend TLS the client is plain. The backend has implicit TLS 1.3, and a certificate of P-256 "
         "directly from a root CA. It gives a session ticket only in the row that resumes."),
        ("Callgrind counts the instructions in user space, and the atomic operations among them. Those cost more "
         "with each core that shares their memory. It runs with epoll and without the sandbox, so the io_uring "
         "driver's own code is not in them. strace counts the system calls, and the operations that are submitted to "
         f"io_uring. Bytes are the growth of anonymous memory from {FEW_SESSIONS:,} to {MANY_SESSIONS:,} sessions, "
         "each with its own user, with io_uring."),
    ], table({key: text(count) for key, count in counts.items()}), program)


def compare(counts: Counts, reference: Counts, name: str) -> None:
    """Prints each count with its change, and fails if one has grown by more than LIMIT."""
    cells = {key: text(count) for key, count in counts.items()}
    faults = []
    for key, count in counts.items():
        if key not in reference:
            faults.append(f"{key[0]}, {key[1]}: {name} has no such count")
            continue
        if reference[key]:
            cells[key] += f" ({(count / reference[key] - 1) * 100:+.1f} %)"
        if count > reference[key] * (1 + LIMIT / 100) + (ATOMICS_NOISE if key[1] == ATOMICS else 0):
            faults.append(f"{key[0]}, {key[1]}: {text(count)}, but {text(reference[key])} in {name}")
    print(f"In brackets is the change against {name}.\n\n{table(cells)}", flush=True)
    if faults:
        sys.exit("\n".join([f"\nNot within {LIMIT:.0f} %:", *faults]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    proxy_rig.add_programs(parser, load=False)
    parser.add_argument("--record", action="store_true", help="write the counts into benches/results.md")
    parser.add_argument("--only", default=",".join(TOOLS), help="parts of the bench, with commas between them")
    options = parser.parse_args()
    parts = options.only.split(",")
    if not set(parts) <= set(TOOLS):
        parser.error(f"--only takes {', '.join(TOOLS)}")
    if options.record and (options.beside or set(parts) != set(TOOLS)):
        parser.error("--record needs all parts, and one program")
    tools = [TOOLS[part] for part in parts]
    programs = [program.resolve() for program in (options.homing, options.beside) if program]
    for needed in *programs, "cc", "strace", "valgrind":
        if not shutil.which(needed):
            parser.error(f"cannot run {needed}")
    proxy_rig.descriptors()
    # Leaves this machine's /run/homing/admin alone.
    os.environ["HOMING_ADMIN_SOCKET"] = ""
    os.environ["STATE_DIRECTORY"] = ""
    counts, *other = measure(programs, tools)
    if options.record:
        record(counts, options.homing)
    if other:
        compare(counts, other[0], str(options.beside))
    else:
        compare(counts, recorded(), "the record")


if __name__ == "__main__":
    main()
