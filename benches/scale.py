#!/usr/bin/env python3
"""`make bench-scale`: real sessions by the hundred thousand, through idleness, an upgrade, a drain and a stop.

    benches/scale.py [--sessions 200000] [--idle 1200] [--homing PROGRAM]

Proxy, clients and mock backends run in a guest with Linux 6.1, which has no limit of descriptors. A first run has a
tenth of the sessions, to show how each step grows. The exit status is 1 if a session is lost while idle or by the
upgrade. Needs root, 32 KB of memory for each session, and tests/lab/guests/setup.sh.
"""

import argparse
import dataclasses
import pathlib
import re
import sys
import tempfile
import time
from collections.abc import Callable

import figures
import proxy_rig

sys.path.insert(0, str(proxy_rig.ROOT / "tests/lab/guests"))
sys.path.append(str(proxy_rig.ROOT / "tests/lab"))

from guest import PATIENCE, Guest, GuestError, Machine, isolate, wait_until
from initramfs import System
from proxy import LOG, Proxy

HEADING = "## Real sessions at scale"
ADDRESS = f"{proxy_rig.NET}.1.1"
# One in this many sessions has TLS.
TLS_SHARE = 20
SESSIONS_OF_A_BACKEND = 25_000
# Homing admits a client for each 20 KB, and the guest has its two other sockets too.
BYTES_OF_A_SESSION = 32 * 1024
# The first run only gives the sizes to compare with. In this time its buffers of the logins are free again.
SMALL_IDLE = 90
# The highest that a drain accepts, so that the proxy's own work decides how long it takes.
DRAIN_RATE = 100_000
# A drain does not pause after each move, and a stop takes the time that it needs. A busy emulator can fail health
# checks, which must move nobody.
SETTINGS = 'director_user_kick_delay = 0\nshutdown_timeout = "1 hours"\nhealth_act = false\n'
LISTENERS = "".join(f'[[listener]]\ntype = "imap"\naddress = "{ADDRESS}:{port}"\n' for port in (143, 993))


class Clients:
    """Clients in the guest that hold their sessions."""

    def __init__(self, guest: Guest, count: int, tls: str, patience: float) -> None:
        self.count = count
        command = f"echo ready; exec mail_proxies clients {ADDRESS}:{993 if tls else 143} {tls}"
        self._stream = guest.connect(command, patience).makefile("rw")
        # The shell must not read the orders.
        self._stream.readline()

    def do(self, order: str) -> None:
        """Gives the order for each session. Raises GuestError if one is gone."""
        self._stream.write(f"{order} {self.count}\n")
        self._stream.flush()
        if not (answer := self._stream.readline()).strip().isdigit():
            raise GuestError(f"{order}: {answer}")


@dataclasses.dataclass
class Run:
    """What one size has taken."""

    sessions: int
    # Bytes and seconds, by row.
    memory: dict[str, int] = dataclasses.field(default_factory=dict)
    times: dict[str, float] = dataclasses.field(default_factory=dict)
    cpu_times: dict[str, float] = dataclasses.field(default_factory=dict)
    dropped_packets: int = 0

    def step(self, name: str, proxy: Proxy, action: Callable[[], object]) -> None:
        used, began = proxy.cpu_seconds(), time.monotonic()
        try:
            action()
        except GuestError as error:
            sys.exit(f"{name}: {error}\n{evidence(proxy.guest)}")
        self.times[name] = time.monotonic() - began
        self.cpu_times[name] = proxy.cpu_seconds() - used
        print(f"{self.sessions:,} sessions: {name} {self.times[name]:.0f} s, {self.cpu_times[name]:.0f} s of CPU time",
              file=sys.stderr, flush=True)


def kilobytes(guest: Guest, file: str, field: str) -> int:
    return int(re.findall(rf"^{field}: +(\d+) kB", guest.run(f"cat {file}"), re.MULTILINE)[0])


def memory(proxy: Proxy) -> dict[str, int]:
    """Half of all sockets are the proxy's, and the others those of clients and backends."""
    return {
        "Homing": 1024 * kilobytes(proxy.guest, f"/proc/{proxy.main_process()}/smaps_rollup", "Anonymous"),
        "the kernel": 1024 * kilobytes(proxy.guest, "/proc/meminfo", "Slab") // 2,
    }


def dropped_packets(guest: Guest) -> int:
    """By the queue of the loopback interface."""
    return sum(int(line.split()[1], 16) for line in guest.run("cat /proc/net/softnet_stat").splitlines())


def ended_sessions(guest: Guest) -> int:
    return int(guest.run(f"grep -c 'Disconnected by' {LOG} || true"))


def do_all(groups: list[Clients], order: str) -> None:
    for clients in groups:
        clients.do(order)


def evidence(guest: Guest) -> str:
    """Why sessions have ended, and what the kernel has dropped. Both are gone with the guest."""
    reasons = f"grep -v 'Started proxying' {LOG} | cut -d' ' -f2- | sed 's/user=<.*//; s/[0-9][0-9]*/N/g'"
    names, values = (line.split() for line in guest.run("grep ^TcpExt /proc/net/netstat").splitlines())
    counters = [f"{name}={value}" for name, value in zip(names, values, strict=True)
                if value != "0" and re.search("Abort|Drop|Timeout|Memory|Prune", name)]
    return (guest.run(f"{reasons} | sort | uniq -c | sort -rn | head -n 10") + " ".join(counters)
            + f"\n{dropped_packets(guest):,} packets were dropped by the loopback queue")


def check_sessions(guest: Guest, groups: list[Clients], when: str) -> None:
    """Each client asks its backend."""
    if ended := ended_sessions(guest):
        sys.exit(f"{ended:,} sessions were lost {when}\n{evidence(guest)}")
    try:
        do_all(groups, "checks")
    except GuestError as error:
        sys.exit(f"a session has not answered; it may have been lost {when}: {error}\n{evidence(guest)}")


def raise_limits(guest: Guest, sessions: int) -> None:
    """For the steps that keep the guest busy. Its kernel serves clients and backends too.

    The loopback queue holds a burst of keepalives, since a busy emulator cannot process the repetitions of lost ones.
    After the stop each client has a page of unread bytes, and its peer is an orphan. Linux 6.1 leaves packets to
    `ksoftirqd` once that runs. If it shares its CPU with the proxy, they wait until TCP retransmits them.
    """
    pages = " ".join([str(4 * sessions + 100_000)] * 3)
    guest.run(f"sysctl -qw net.core.netdev_max_backlog={1000 + sessions // 4} net.ipv4.tcp_mem='{pages}' "
              f"net.ipv4.tcp_max_orphans={4 * sessions}")
    guest.run("renice -n -20 -p $(grep -ls ksoftirqd /proc/[0-9]*/comm | cut -d/ -f3)")


def start_backends(guest: Guest, count: int) -> list[str]:
    backends = [f"{proxy_rig.NET}.2.{number}" for number in range(1, count + 1)]
    guest.run(f"setsid loadgen mock-backends --listen imap:{backends[0]}-{backends[-1]}:143 >/tmp/backends 2>&1 &")
    wait_until("the backends listen", lambda: "ready" in guest.run("cat /tmp/backends"))
    return backends


def measure(sessions: int, idle: int, options: argparse.Namespace, directory: pathlib.Path) -> Run:
    run, patience = Run(sessions), PATIENCE + sessions / 20
    machine = Machine(System("bookworm"), options.cpus, 1024 + (sessions * BYTES_OF_A_SESSION >> 20))
    with Guest(machine, [options.homing, options.program, options.loadgen], directory) as guest:
        guest.run("sysctl -qw net.ipv4.ip_local_port_range='1024 65535'")
        # Both sizes have the same backends, so that a drain moves the same share.
        backends = start_backends(guest, max(8, options.sessions // SESSIONS_OF_A_BACKEND))
        proxy = Proxy(guest)
        proxy.configure(f'backends = "{" ".join(backends)}"\nmail_unlimited_networks = "127.0.0.0/8"\n'
                        f'login_plain_networks = "127.0.0.0/8"\ndistinct_domainless_names = true\n'
                        f'{SETTINGS}{LISTENERS}')
        proxy.start()
        with_tls = sessions // TLS_SHARE
        groups = [Clients(guest, sessions - with_tls, "", patience), Clients(guest, with_tls, "tls", patience)]
        before = memory(proxy)
        run.step("logins", proxy, lambda: do_all(groups, "sessions"))
        dropped = dropped_packets(guest)
        time.sleep(idle)
        run.dropped_packets = dropped_packets(guest) - dropped
        run.memory = {name: used - before[name] for name, used in memory(proxy).items()}
        print(f"{sessions:,} sessions: bytes {run.memory}", file=sys.stderr, flush=True)
        raise_limits(guest, sessions)
        check_sessions(guest, groups, "while idle")
        run.step("upgrade", proxy, lambda: proxy.upgrade(patience))
        check_sessions(guest, groups, "by the upgrade")
        run.step("drain of a backend", proxy,
                 lambda: proxy.command(f"backend drain {backends[0]} --rate {DRAIN_RATE} --wait", patience))
        run.step("graceful stop", proxy, lambda: proxy.stop(patience))
    return run


def tables(small: Run, large: Run) -> str:
    def row(name: str, cells: list[str], values: list[float]) -> list[str]:
        return [name, *cells, f"{values[1] / values[0]:.1f}"]

    sizes = [f"{run.sessions:,} sessions" for run in (small, large)]
    of_memory = [row(name, [f"{run.memory[name] / 1e6:,.0f} MB, {run.memory[name] / run.sessions / 1000:.2f} KB each"
                            for run in (small, large)], [small.memory[name], large.memory[name]])
                 for name in small.memory]

    def of_times(few: dict[str, float], many: dict[str, float]) -> list[list[str]]:
        return [row(name, [f"{few[name]:,.1f} s", f"{many[name]:,.1f} s"], [few[name], many[name]]) for name in few]

    return "\n\n".join([figures.table(["memory", *sizes, "factor"], of_memory),
                        figures.table(["time", *sizes, "factor"], of_times(small.times, large.times)),
                        figures.table(["Homing's CPU time", *sizes, "factor"],
                                      of_times(small.cpu_times, large.cpu_times))])


def write(text: str, large: Run, idle: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `{proxy_rig.command()}`. Proxy, IMAP clients and mock backends run in one guest with Linux 6.1. "
         f"One session in {TLS_SHARE} has TLS. The {large.sessions:,} sessions stayed idle for {idle // 60} minutes, "
         f"in which the guest's loopback queue of the default length dropped {large.dropped_packets:,} packets. Each "
         "session then responded to a command, and to another one after the upgrade. For these later steps the "
         "guest has a longer queue, more TCP memory, more orphans and a high priority for `ksoftirqd`, since it holds "
         "clients and backends too."),
        ("Homing's memory is the growth of its anonymous pages. The kernel's is half the growth of `Slab`, since the "
         "other half of the sockets belongs to clients and backends. Times in an emulator say nothing about speed. "
         "They show the growth, which is linear at a factor of 10. The drain has no `director_user_kick_delay`, "
         "`shutdown_timeout` is an hour, and health checks only report."),
    ], text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--sessions", type=int, default=200_000)
    parser.add_argument("--idle", type=int, default=1200, help="seconds")
    parser.add_argument("--cpus", type=int, default=2)
    proxy_rig.add_programs(parser)
    options = parser.parse_args()
    if not 10 * TLS_SHARE <= options.sessions <= 250 * SESSIONS_OF_A_BACKEND or options.idle < 0 or options.beside:
        parser.error("--sessions takes 200 to 6,250,000, --idle no negative time, and --beside is not supported")
    for program, name in (options.homing, "homing"), (options.program, "mail_proxies"), (options.loadgen, "loadgen"):
        if program.name != name or not program.is_file():
            parser.error(f"{program} is no program with the name {name}: see make bench-scale")
    isolate()
    runs = []
    for sessions, idle in (options.sessions // 10, min(SMALL_IDLE, options.idle)), (options.sessions, options.idle):
        with tempfile.TemporaryDirectory(prefix="homing-scale-") as directory:
            runs.append(measure(sessions, idle, options, pathlib.Path(directory)))
    print(text := tables(*runs))
    print(f"\nNo session was lost. {runs[1].dropped_packets:,} packets were dropped while they were idle.")
    if proxy_rig.has_defaults(parser, options, "idle") and options.sessions >= parser.get_default("sessions"):
        write(text, runs[1], options.idle)


if __name__ == "__main__":
    main()
