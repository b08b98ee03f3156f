"""The measured effect of settings: io_driver, lookup_batch_delay, cores, login mode, a busy neighbour."""

import argparse
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

import figures
import ring
import side_by_side as single

RATE = 20_000  # logins a second that come at times of their own
DELAYS = [0, 1000, 2000, 8000]  # µs  # the ring's own section has the default, 4000
CORES_LOAD = ["--connections", "64", "--in-flight", "32"]
DRIVERS, DRIVER_ROUNDS = ["epoll", "io_uring"], 20  # the difference is small
DRIVER_CASES = ["16 x 32", "16 x 1", "1000 x 4", "connection per login, 16"]


@contextlib.contextmanager
def fresh(options, more="", cores=1, cpus=None, wrapper=()):
    """A Homing that knows nobody yet, and its directory; it ends with the block."""
    cpus = str(options.target_cpu) if cpus is None else cpus
    with tempfile.TemporaryDirectory(prefix="bench-") as directory:
        directory = pathlib.Path(directory)
        target = single.start_homing(directory, cpus, options.homing, more, cores, wrapper)
        try:
            yield target, directory
        finally:
            target.stop()


def drive(options, load, more="", cores=1, cpus=None, wrapper=(), users=single.USERS):
    """The cells of a fresh Homing."""
    with fresh(options, more, cores, cpus, wrapper) as (target, directory):
        return cells(target, load, options, directory, users)


def cells(target, load, options, directory, users=single.USERS):
    """CPU time a lookup, lookups a second, p50, p99 and the slowest, of a target that runs."""
    runs = [single.drive(target, "login", load, options, directory, users) for _ in range(options.knob_rounds)]
    row = [figures.spread([single.cpu(run) for run in runs]) + " µs",
           f"{statistics.median(run['per_second'] for run in runs):,.0f}"]
    for name in ("p50", "p99", "max"):
        row.append(figures.spread([run["latency"][name] / 1000 for run in runs]) + " ms")
    return row


HEAD = ["", "CPU a lookup", "lookups/s", "p50", "p99", "slowest"]


def drivers(options):
    """Two Homings that wait for sockets in different ways, in turns. In each round the other one is the first."""
    runs = {}
    with contextlib.ExitStack() as stack:
        started = [(driver, *stack.enter_context(fresh(options, f'io_driver = "{driver}"\n'))) for driver in DRIVERS]
        for number in range(DRIVER_ROUNDS):
            started.reverse()
            for case, kind, load in single.CASES:
                for driver, target, directory in started if case in DRIVER_CASES else []:
                    print(f"round {number + 1}: {case}: {driver}", file=sys.stderr)
                    run = single.drive(target, kind, load, options, directory)
                    runs.setdefault((case, driver), []).append(single.cpu(run))
    rows = []
    for case in DRIVER_CASES:
        epoll, uring = (runs[case, driver] for driver in DRIVERS)
        rows.append([case, *map(figures.spread, (epoll, uring, figures.ratios(uring, epoll)))])
    return figures.table(["case", "epoll, µs", "io_uring, µs", "io_uring / epoll"], rows)


def batch_delay(options, dovecot):
    """Directors that share a CPU: one that has it for itself lets nothing gather. `dovecot`: runs of such a ring."""
    theirs, rows = statistics.median(run["cpu"] for run in dovecot), []
    for delay in DELAYS:
        print(f"lookup_batch_delay {delay}", file=sys.stderr)
        more = {"more": f"lookup_batch_delay = {delay}\n", "no_dovecot": True, "rounds": 1}
        more |= {"users": ring.USERS, "seconds": ring.SECONDS}
        runs = ring.measure(argparse.Namespace(**{**vars(options), **more}))["homing"]
        middle = lambda key: statistics.median(run[key] for run in runs)
        rows.append([f"`lookup_batch_delay = {delay}`", f"{middle('cpu'):.2f} µs",
                     f"{middle('cpu') / theirs:.3f}", *(single.milliseconds(middle(key)) for key in ("p50", "p99"))])
    head = ["", "CPU a login, all directors", "ratio to Dovecot's ring", "p50", "p99"]
    return figures.table(head, rows)


def spinning(options):
    """What a core would gain that never sleeps, shown with the relay that looks at nothing: Homing has no such
    setting."""
    load = ["--connections", "16", "--rate", str(RATE)]
    rows = []
    for name, pause in [("it sleeps until something comes", 0), ("it asks all the time", -1)]:
        print(name, file=sys.stderr)
        with tempfile.TemporaryDirectory(prefix="bench-") as directory:
            directory = pathlib.Path(directory)
            program = options.binaries / "null_relay"
            target = single.start_relay("relay", program, directory, options.target_cpu, pause)
            try:
                rows.append([name, *cells(target, load, options, directory)])
            finally:
                target.stop()
    return figures.table(HEAD, rows)


def cores(options):
    """On as many CPUs. With two, the generator has to share the second one, which is said."""
    free = [cpu for cpu in range(os.cpu_count()) if cpu != options.generator_cpu]
    shared = len(free) < 2
    cpus, rows = free + [options.generator_cpu] * shared, []
    for count in [1, 2, 4, 8, 16, 32]:
        if count > len(cpus):
            break
        print(f"cores {count}", file=sys.stderr)
        name = f"`cores = {count}`" + (", one of them the generator's" if shared and count > 1 else "")
        allowed = ",".join(map(str, cpus[:count]))
        rows.append([name, *drive(options, CORES_LOAD, "", count, allowed)])
    return figures.table(HEAD, rows)


def neighbour(options):
    """Why a serving core should have its CPU for itself."""
    load = ["--connections", "16", "--rate", str(RATE)]
    rows = [["its CPU for itself", *drive(options, load)]]
    print("a busy neighbour", file=sys.stderr)
    spinning = ["taskset", "-c", str(options.target_cpu), "sh", "-c", "while :; do :; done"]
    busy = subprocess.Popen(spinning, **figures.favoured())
    try:
        rows.append(["beside a process that is always busy", *drive(options, load)])
    finally:
        busy.kill()
        busy.wait()
    return figures.table(HEAD, rows)
