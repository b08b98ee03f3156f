#!/usr/bin/env python3
"""`make bench-certificates`: what 10,000 and 100,000 certificates cost Homing, nginx and Dovecot.

    benches/certificates.py [--homing PROGRAM] [--only homing,rsa,10000] [--record]

All is measured from outside, by handshakes and in /proc. The exit status is 1 if Homing misses a limit. A whole run of
the release build writes its section of benches/results.md. Needs root, two CPUs, and 12 GB of memory.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import math
import os
import pathlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import certificate_clients
import certificate_folders
import certificate_servers
import figures
import proxy_rig
import proxy_targets
import proxy_upgrade
from certificate_clients import PATIENCE, STRANGER_CONNECTIONS, served_serial
from certificate_folders import Folder
from certificate_servers import MEMORY_BOUND, SAMPLE, Dovecot, Homing, Nginx, Other
from lockstep import LoadError

HEADING = "## Many certificates"
SIZES = [10_000, 100_000]
# The other proxies begin with this size, so that they have a figure even if they fail at the next.
SMALL = 1000
CONTROL = Folder("ECDSA", 1)
OTHERS: dict[str, Callable[[Folder], Other]] = {"nginx": Nginx, "dovecot": Dovecot}
STRANGER_SECONDS = 5
# Reloads, and upgrades.
ROUNDS = 3
# Seconds for work that follows a start, a renewal, a reload or an upgrade.
AFTERMATH = 1
# Milliseconds by which a wait may exceed twice that of its control: a few time slices on a shared CPU.
SLACK = 25


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    form: str
    limit: float = math.inf


ROWS = [
    START := Row("start, until all are served", "{:.1f} s", 10),
    START_CPU := Row("CPU time, until the watches are set too", "{:.1f} s"),
    MEMORY := Row("memory", "{:,.0f} MB", 100),
    IDLE := Row("idle, share of a core", "{:.2f} %", 0.5),
    RENEWED := Row("until a renewed certificate is served", "{:.0f} s", 60),
    ADDED := Row("until a new certificate is served", "{:.0f} s", 60),
    # The limit is what an idle minute may cost, since a periodic search may fall into the wait.
    RENEWAL_CPU := Row("CPU time of both, beyond idling", "{:,.0f} ms", 300),
    BESIDE_ONE := Row("handshake while a stranger repeats one name", "{:,.0f} ms"),
    BESIDE_WALK := Row("handshake while a stranger walks through the names", "{:,.0f} ms"),
    FIRST_USE := Row("the same, for a certificate's first use", "{:,.0f} ms"),
    WALKED := Row("handshakes of that stranger", "{:,.0f}"),
    MEMORY_AFTER := Row("memory after them", "{:,.0f} MB"),
    RELOAD := Row("pause of a session in a reload", "{:,.0f} ms"),
    UPGRADE := Row("pause of a session in an upgrade", "{:,.0f} ms"),
    WRONG := Row("names not served right after an upgrade", "{:.0f}", 0),
]

# A row that is missing has failed.
Column = dict[Row, float]
# Yields each figure as soon as it is known.
Figures = Iterator[tuple[Row, float]]


def start(proxy: Homing) -> Figures:
    yield START, proxy.start_time()
    proxy.settle()
    yield START_CPU, proxy.cpu()


def renewal(proxy: Homing, idle_percent: float) -> Figures:
    """Renews a certificate that is in use, with another key, and adds one."""
    count = proxy.certificates.count
    serials = {count - 1: count + 1, count: count}
    pending = {RENEWED: count - 1, ADDED: count}
    before = proxy.cpu()
    began = time.monotonic()
    for customer, serial in serials.items():
        proxy.certificates.store(customer, serial)
    while pending:
        if time.monotonic() - began > PATIENCE:
            raise LoadError(f"a changed certificate is not served within {PATIENCE} s")
        time.sleep(1)
        for row, customer in list(pending.items()):
            if served_serial(proxy.address_of(customer), customer) == serials[customer]:
                del pending[row]
                yield row, time.monotonic() - began
    time.sleep(AFTERMATH)
    idling = (time.monotonic() - began) * idle_percent / 100
    yield RENEWAL_CPU, max(proxy.cpu() - before - idling, 0) * 1000


def handshake_times(proxy: Homing, *series: range) -> list[float]:
    """For each series of customers the 95th percentile, in milliseconds. The series take turns."""
    times: list[list[float]] = [[] for _ in series]
    end = time.monotonic() + STRANGER_SECONDS
    while time.monotonic() < end:
        for customers, own in zip(series, times, strict=True):
            customer = customers[len(own) % len(customers)]
            began = time.monotonic()
            certificate_clients.connect(proxy.address_of(customer), customer).close()
            own.append((time.monotonic() - began) * 1000)
            time.sleep(0.01)
    return [sorted(own)[len(own) * 95 // 100] for own in times]


def beside_stranger(proxy: Homing) -> Figures:
    """The stranger leaves out the last tenth of the customers, so that these stay unused."""
    count = proxy.certificates.count
    unused = range(count * 9 // 10, count)
    with certificate_clients.stranger(proxy.address_of(0), range(1)):
        control, = handshake_times(proxy, range(1))
    yield BESIDE_ONE, control
    with certificate_clients.stranger(proxy.address_of(0), range(max(unused.start, 1))) as answers:
        in_use, first_use = handshake_times(proxy, range(1), unused)
    if not answers():
        raise LoadError("the stranger got no handshake")
    yield BESIDE_WALK, in_use
    yield FIRST_USE, first_use
    yield WALKED, answers()
    yield MEMORY_AFTER, proxy_rig.memory(proxy.pid) / 1e6


def pauses(proxy: Homing) -> Figures:
    address = proxy.address_of(0)
    wrong: set[int] = set()

    def reload() -> None:
        proxy.reload()
        time.sleep(AFTERMATH)

    def upgrade() -> None:
        proxy.upgrade()
        wrong.update(number for number in proxy.sample() if served_serial(address, number, 3) is None)
        time.sleep(AFTERMATH)

    for row, event in ((RELOAD, reload), (UPGRADE, upgrade)):
        yield row, statistics.median(certificate_clients.longest_pause(address, event) for _ in range(ROUNDS)) * 1000
    yield WRONG, len(wrong)


def note(proxy: Homing, column: Column, measured: Figures) -> None:
    """A failure leaves its rows empty, and the bench goes on."""
    try:
        for row, value in measured:
            column[row] = value
            print(f"{proxy.certificates}: {row.title}: {row.form.format(value)}", file=sys.stderr)
    except (LoadError, OSError, subprocess.SubprocessError) as error:
        print(f"{proxy.certificates}: {error}\n{proxy.log.read_text()[-600:]}", file=sys.stderr)


def measure_other(name: str, folders: list[Folder]) -> list[list[str]]:
    """Rows for its table. A size is not tried if the one before, scaled up, is beyond a bound."""
    rows = []
    most: dict[str, float] = {}
    for folder in folders:
        cells = []
        if folder.count > most.get(folder.kind, math.inf):
            cells.append("not tried")
        else:
            most[folder.kind] = 0
            with OTHERS[name](folder) as proxy:
                try:
                    seconds = proxy.start_time()
                    memory = proxy_rig.memory(proxy.pid)
                    most[folder.kind] = folder.count * min(PATIENCE / seconds, MEMORY_BOUND / memory)
                    cells += [START.form.format(seconds), MEMORY.form.format(memory / 1e6)]
                    cells.append(START.form.format(proxy.renewal_time()))
                except LoadError as error:
                    cells.append(str(error))
                    for log in (proxy.log, *proxy.folder.glob("*.log")):
                        print(log.read_text()[-1500:], file=sys.stderr)
        print(f"{name}, {folder}: {', '.join(cells)}", file=sys.stderr)
        rows.append([f"{name}, {folder}", *cells, "", ""][:4])
    return rows


@contextlib.contextmanager
def idling(columns: dict[Homing, Column], seconds: float) -> Iterator[None]:
    """Measures the idle proxies during other work, and for at least so long."""
    time.sleep(AFTERMATH)
    before = {proxy: proxy.cpu() for proxy in columns}
    began = time.monotonic()
    yield
    for proxy, column in columns.items():
        time.sleep(max(began + seconds - time.monotonic(), 0))
        column[IDLE] = (proxy.cpu() - before[proxy]) / (time.monotonic() - began) * 100
        column[MEMORY] = proxy_rig.memory(proxy.pid) / 1e6


def measure(options: argparse.Namespace, folders: list[Folder],
            others: dict[str, list[Folder]]) -> tuple[dict[Folder, Column], list[list[str]]]:
    """All Homings run at the same time, so that their waits overlap. Timed work takes turns."""
    found: dict[Folder, Column] = {folder: {} for folder in folders}
    columns: dict[Homing, Column] = {}
    with certificate_clients.backend() as port, contextlib.ExitStack() as stack:
        for number, (folder, column) in enumerate(found.items()):
            with contextlib.ExitStack() as starting:
                proxy = starting.enter_context(Homing(options.homing, number, folder, port))
                note(proxy, column, start(proxy))
                if START in column:
                    columns[proxy] = column
                    stack.enter_context(starting.pop_all())
        with concurrent.futures.ThreadPoolExecutor(len(folders) + len(others)) as pool:
            with idling(columns, options.idle):
                rows = [row for part in pool.map(measure_other, others, others.values()) for row in part]
            renewals = [renewal(proxy, column[IDLE]) for proxy, column in columns.items()]
            list(pool.map(note, columns, columns.values(), renewals))
        for proxy, column in columns.items():
            note(proxy, column, beside_stranger(proxy))
            note(proxy, column, pauses(proxy))
            proxy.settle()
    return found, rows


def limit(row: Row, column: Column, control: Column) -> float:
    if row in (RELOAD, UPGRADE):
        return 2 * control.get(row, 0) + SLACK
    if row in (BESIDE_WALK, FIRST_USE):
        return 2 * column.get(BESIDE_ONE, 0) + SLACK
    return row.limit


def is_reached(row: Row, found: dict[Folder, Column]) -> bool:
    return all(row in column and column[row] <= limit(row, column, found[CONTROL]) for column in found.values())


def table(found: dict[Folder, Column]) -> str:
    rows = []
    for row in ROWS:
        cells = [row.form.format(column[row]) if row in column else "failed" for column in found.values()]
        limits = [limit(row, column, found[CONTROL]) for column in found.values()]
        shown = ", ".join(dict.fromkeys(row.form.format(value) for value in limits if value < math.inf))
        rows.append([row.title, *cells, shown, "**no**" if not is_reached(row, found) else "yes" if shown else ""])
    return figures.table(["Homing", *map(str, found), "at most", "reached"], rows)


def write(text: str, idle: int, program: pathlib.Path) -> None:
    proxy_rig.write(HEADING, [
        ("Written by `make bench-certificates`. Each proxy has one CPU. The ECDSA P-256 certificates lie in certbot's "
         "folders, and those of RSA-2048 in lego's. Each has three names and an intermediate. "
         f"{certificate_folders.KEYS} keys repeat, in separate files. All files are on a tmpfs. A start ends "
         f"when {SAMPLE} names, spread over all, have shown the right chain and serial number. "
         "`fs.inotify.max_user_watches` is three times the number of certificates, as the manual says."),
        (f"Memory (PSS) and CPU time are those of all processes. Homing idles for at least {idle} s. The CPU time of a "
         "renewal includes the handshakes that ask for it each second. The stranger keeps "
         f"{STRANGER_CONNECTIONS} ClientHellos in flight for {STRANGER_SECONDS} s. The time of another client's "
         f"handshake is the 95th percentile. A pause is the longest wait for a NOOP, in the median of {ROUNDS} runs."),
        ("nginx and Dovecot 2.4 are those of Debian 13, and run at the same time. nginx's mail proxy does not choose "
         "by SNI, so each certificate has its own IP address there. Dovecot has one `local_name` for each. Both get "
         f"{PATIENCE} s and {MEMORY_BOUND / 1e9:.0f} GB. A size is not tried if the one before, scaled up, exceeds "
         "that."),
    ], text, program)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--homing", type=pathlib.Path, default=proxy_rig.DIST / "homing")
    parser.add_argument("--only", default="", help="some of homing,nginx,dovecot and of ecdsa,rsa, and any sizes")
    parser.add_argument("--idle", type=int, default=120, help="seconds")
    parser.add_argument("--record", action="store_true", help="write results.md with other options too")
    options = parser.parse_args()
    words = set(options.only.lower().split(",")) - {""}
    numbers = {word for word in words if word.isdecimal() and 1 < int(word) <= 1_000_000}
    if unknown := words - numbers - {"homing", *OTHERS, "ecdsa", "rsa"}:
        parser.error(f"neither a proxy, a key type nor a size from 2 to 1000000: {', '.join(sorted(unknown))}")

    def chosen(*names: str) -> list[str]:
        return [name for name in names if name.lower() in words] or list(names)

    def folders_of(sizes: list[int]) -> list[Folder]:
        return [Folder(kind, size) for size in sorted(map(int, numbers)) or sizes for kind in chosen("ECDSA", "RSA")]

    proxies = chosen("homing", *OTHERS)
    folders = [CONTROL, *folders_of(SIZES)] if "homing" in proxies else []
    others = {name: folders_of([SMALL, *SIZES]) for name in proxies if name in OTHERS}
    if os.geteuid() != 0:
        parser.error("the bench needs root")
    if folders and not options.homing.is_file():
        parser.error(f"there is no program {options.homing}")
    if others:
        proxy_targets.install()
    certificate_folders.prepare_authority()
    certificate_servers.isolate()
    with concurrent.futures.ProcessPoolExecutor() as pool:
        list(pool.map(Folder.prepare, set(folders).union(*others.values())))
    proxy_upgrade.adopt_successors()
    proxy_rig.descriptors()
    os.sched_setaffinity(0, {0})
    with certificate_servers.inotify_watches(3 * sum(folder.count for folder in folders)):
        found, rows = measure(options, folders, others)
    tables = [table(found)] if found else []
    if rows:
        tables.append(figures.table(["other proxies", START.title, MEMORY.title, "a renewal, by a reload"], rows))
    print(text := "\n\n".join(tables))
    if options.record or options == parser.parse_args([]):
        write(text, options.idle, options.homing)
    sys.exit(0 if all(is_reached(row, found) for row in ROWS) else 1)


if __name__ == "__main__":
    main()
