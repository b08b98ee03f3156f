#!/usr/bin/env python3
"""`make bench-threads`: a mass login at a proxy with 64 serving cores, and what each of its threads spends on it.

    benches/threads.py [--only mass-login|wake-ups] [--rounds 5] [--cores 64] [--beside OTHER] [--record]

A host has one ring thread and one thread for the log, however many cores feed them. Their CPU time for a login gives
the rate at which they would be full. The second part counts the wake-ups for a lone login at 2 and at 64 cores, with
the idle sleep of Linux before 6.15, and fails beyond 12. Needs root (ports 143 and 993), two CPUs, 20,000 descriptors,
and a C compiler.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import figures
import lockstep
import proxy_rig
from proxy_rig import NET, Running, Target
from proxy_site import RING_LISTENERS, RING_NETS, wait_for_lease

HEADING = "## Many threads"
WAKE_UPS_HEADING = "## Wake-ups before Linux 6.15"
CLIENTS = 8000
LONE_LOGINS = 200
# Seconds between two lone logins, in which all threads fall asleep, and seconds in which the idle proxy is measured.
PAUSE, IDLE_TIME = 0.025, 3
MOST_WAKE_UPS = 12
DRIVERS = ("io_uring", "epoll")
MAIL_THREAD = re.compile(r"mail-\d+")
# The threads that all others feed, by the beginning of their names.
SHARED_THREADS = ("ring", "log")
# Seconds in which the proxy finishes its start, and its work after the last client.
START_TIME, AFTERMATH = 2, 0.3


@dataclasses.dataclass(frozen=True)
class Round:
    """Times are microseconds for each login."""

    # Of the CPU time of all mail threads.
    busiest_share: float
    busiest_by_median: float
    mail: float
    shared: dict[str, float]


@dataclasses.dataclass(frozen=True)
class Usage:
    """What all threads of a proxy have used."""

    wake_ups: float
    micros: float


def cpu_times(pid: int) -> dict[int, float]:
    """Microseconds by thread ID."""
    return {int(file.parent.name): int(file.read_text().split()[0]) / 1000
            for file in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")}


def start_ring(stack: contextlib.ExitStack, build: Target, cores: int, driver: str) -> Running:
    members = " ".join(f"{net}.1" for net in RING_NETS)
    text = (f'director_servers = "{members}"\ndirector_ring_secret_file = "{{dir}}/secret"\n'
            f'login_plain_networks = "127.0.0.0/8"\n{build.text}{RING_LISTENERS}')
    measured = dataclasses.replace(build, text=f'cores = {cores}\nio_driver = "{driver}"\n{text}')
    other = dataclasses.replace(build, text=f'io_driver = "epoll"\n{text}', cpus="0")
    proxy, *_ = [stack.enter_context(Running(target, 0, net))
                 for target, net in zip((measured, other, other), RING_NETS, strict=True)]
    wait_for_lease(proxy)
    time.sleep(START_TIME)
    return proxy


def mass_login(proxy: Running, loadgen: pathlib.Path) -> Round:
    pid = proxy.process.pid
    before = cpu_times(pid)
    done = subprocess.run(["taskset", "-c", "0", loadgen, "run", "--relaxed", "--no-mailbox",
                           f"--target=imap:{proxy.address}:143",
                           f"--connections={CLIENTS}", f"--users={CLIENTS}", "--storm=0.5", "--hold=0.5",
                           f"--source={NET}.64.0/22"], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"the mass login has failed:\n{done.stdout[-2000:]}{done.stderr[-1000:]}")
    time.sleep(AFTERMATH)
    names = lockstep.thread_names(pid)
    used = [(names[tid], (now - before.get(tid, 0)) / CLIENTS) for tid, now in cpu_times(pid).items() if tid in names]
    if "the output is blocked" in proxy.log.read_text():
        sys.exit("the proxy has dropped log lines")
    mail = [micros for name, micros in used if MAIL_THREAD.fullmatch(name)]
    shared = {prefix: max(micros for name, micros in used if name.startswith(prefix)) for prefix in SHARED_THREADS}
    return Round(max(mail) / sum(mail), max(mail) / statistics.median(mail), sum(mail), shared)


def row(title: str, rounds: list[Round]) -> list[str]:
    shared = [statistics.median(done.shared[name] for done in rounds) for name in SHARED_THREADS]
    return [title,
            f"{statistics.median(done.busiest_share for done in rounds):.1%}".replace("%", " %"),
            f"{statistics.median(done.busiest_by_median for done in rounds):.1f}",
            f"{statistics.median(done.mail for done in rounds):.0f} µs",
            *(f"{micros:.1f} µs, {round(1e6 / micros, -4):,.0f}/s" for micros in shared)]


def measure(options: argparse.Namespace) -> str:
    builds = proxy_rig.builds(options)
    found: dict[str, list[Round]] = {f"{build.name}, {driver}": [] for driver in DRIVERS for build in builds}
    for driver in DRIVERS:
        for build in proxy_rig.turns(builds, options.rounds):
            with proxy_rig.backends(options.loadgen), contextlib.ExitStack() as stack:
                done = mass_login(start_ring(stack, build, options.cores, driver), options.loadgen)
            print(f"{build.name}, {driver}: {done}", file=sys.stderr)
            found[f"{build.name}, {driver}"].append(done)
    head = [f"{options.cores} cores", "share of the busiest mail thread", "busiest / median", "all mail threads",
            "ring thread", "log thread"]
    return str(figures.table(head, [row(title, rounds) for title, rounds in found.items()]))


def write(text: str, rounds: int, program: pathlib.Path) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-threads RECORD=1`, {rounds} rounds. {proxy_rig.about_medians(0)} {CLIENTS:,} new "
         "users connect within half a second, log in without TLS, and leave. The proxy is one of a ring of three with "
         "fencing, and logs to a file. All its threads share one CPU. The load and the other proxies have the other."),
        ("Times are CPU time for each login, with its logout. Behind a time is the computed rate of logins that "
         "would fill that thread. On a host with that many CPUs, batches are larger and caches are colder."),
    ], text, program)


def usage_during(proxy: Running, work: Callable[[], None]) -> tuple[Usage, float]:
    """What the proxy has used during `work`, and the seconds that it took."""
    pid, began = proxy.process.pid, time.monotonic()
    wake_ups, cpu = proxy_rig.wake_ups(pid), proxy_rig.cpu(pid)
    work()
    return Usage(proxy_rig.wake_ups(pid) - wake_ups, (proxy_rig.cpu(pid) - cpu) * 1e6), time.monotonic() - began


def lone_login(build: Target, cores: int, older_kernel: pathlib.Path) -> Usage:
    """The cost of one login, without that of the idle proxy."""
    text = f'cores = {cores}\nio_driver = "io_uring"\nlogin_plain_networks = "127.0.0.0/8"\n{build.text}'
    target = dataclasses.replace(build, text=text, command=["env", f"LD_PRELOAD={older_kernel}", *build.command])
    with Running(target, 0) as proxy:
        def log_in(name: str = "user") -> None:
            for number in range(LONE_LOGINS):
                with socket.create_connection((proxy.address, 143), 10) as client, client.makefile("rb") as lines:
                    lines.readline()
                    client.sendall(f"a LOGIN {name}{number}@example.org secret\r\n".encode())
                    if not (answer := lines.readline()).startswith(b"a OK"):
                        sys.exit(f"a login has failed: {answer!r}")
                time.sleep(PAUSE)

        if older_kernel.name not in pathlib.Path(f"/proc/{proxy.process.pid}/maps").read_text():
            sys.exit(f"{build.name} has not loaded {older_kernel.name}: it must be linked dynamically")
        # The first login at each backend has it tested with a wrong password, and the result wakes all threads.
        log_in("first")
        time.sleep(START_TIME)
        idle, idle_seconds = usage_during(proxy, lambda: time.sleep(IDLE_TIME))
        busy, busy_seconds = usage_during(proxy, log_in)
    scale = busy_seconds / idle_seconds
    return Usage((busy.wake_ups - idle.wake_ups * scale) / LONE_LOGINS,
                 (busy.micros - idle.micros * scale) / LONE_LOGINS)


def measure_wake_ups(options: argparse.Namespace) -> tuple[str, float]:
    """The table, and the highest count of the build that is measured."""
    builds, sizes = proxy_rig.builds(options), sorted({2, options.cores})
    found: dict[tuple[str, int], list[Usage]] = {(build.name, cores): [] for build in builds for cores in sizes}
    with tempfile.TemporaryDirectory() as folder, proxy_rig.backends(options.loadgen):
        library = pathlib.Path(folder) / "older_kernel.so"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, proxy_rig.ROOT / "benches/older_kernel.c"],
                       check=True)
        for build in proxy_rig.turns(builds, options.rounds):
            for cores in sizes:
                found[build.name, cores].append(lone_login(build, cores, library))
    medians = {key: Usage(statistics.median(done.wake_ups for done in rounds),
                          statistics.median(done.micros for done in rounds)) for key, rounds in found.items()}
    rows = [[f"{name}, {cores} cores", f"{usage.wake_ups:.1f}", f"{usage.micros:.0f} µs"]
            for (name, cores), usage in medians.items()]
    highest = max(medians[builds[-1].name, cores].wake_ups for cores in sizes)
    return str(figures.table(["a lone login", "wake-ups", "CPU time"], rows)), highest


def write_wake_ups(text: str, rounds: int, program: pathlib.Path) -> None:
    proxy_rig.write(WAKE_UPS_HEADING, [
        (f"Written by `make bench-threads ONLY=wake-ups RECORD=1`, {rounds} rounds. {proxy_rig.about_medians(0)} "
         f"{LONE_LOGINS} clients log in without TLS and leave, {PAUSE * 1000:.0f} ms apart. The proxy's threads sleep "
         "[as on those kernels](#kernels-before-615), and share one CPU. The figures are those of the whole process, "
         "less those of the idle proxy. The count begins after the backends' password tests."),
    ], text, program)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=["mass-login", "wake-ups"])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--cores", type=int, default=64)
    parser.add_argument("--record", action="store_true", help="write the tables into benches/results.md")
    proxy_rig.add_programs(parser)
    options = parser.parse_args()
    if min(options.rounds, options.cores) < 1:
        parser.error("--rounds and --cores must be at least 1")
    if options.record and options.beside:
        parser.error("--record needs one program")
    proxy_rig.descriptors()
    if options.only != "wake-ups":
        print(text := measure(options))
        if options.record:
            write(text, options.rounds, options.homing)
    if options.only != "mass-login":
        text, highest = measure_wake_ups(options)
        print(text)
        if options.record:
            write_wake_ups(text, options.rounds, options.homing)
        if highest > MOST_WAKE_UPS:
            sys.exit(f"a login takes {highest:.1f} wake-ups, and may take {MOST_WAKE_UPS}")


if __name__ == "__main__":
    main()
