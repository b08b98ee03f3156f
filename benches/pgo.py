#!/usr/bin/env python3
"""`make pgo`: records the profile by which the packages' build is optimised, in dist/pgo.

It builds Homing and the bare relay with counters, and gives them the loads of `make bench-proxy` and the lookups of a
director. Homing runs by both drivers, since containers get epoll. The counts differ from run to run. So the profile is
part of the source, and the build stays reproducible.

Needs root, and what `make pgo` builds and installs before. It also needs the llvm-profdata of the compiler's own LLVM:
`rustup component add llvm-tools`, or LLVM_PROFDATA=PROGRAM.
"""

import contextlib
import dataclasses
import lzma
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import counts
import lockstep
import proxies
import proxy_deliveries
import proxy_rig
import proxy_site
import proxy_targets
from proxy_rig import ROOT, Clients, Running

CARGO = ROOT / "dist/cargo.py"
RECORD = ROOT / "dist/pgo"
INSTRUMENTED = ROOT / "target/instrumented"
HOMING = INSTRUMENTED / "dist/homing"
RELAY = INSTRUMENTED / "dist/uring_relay"
LOAD = proxy_rig.RELEASE / "examples/mail_proxies"
LOOKUPS = 10_000
# A program writes its counts when it exits, and the relay does that only when its time is up.
RELAY_SECONDS = 60


def profdata() -> pathlib.Path:
    """The tool that merges the counts. Their format changes with LLVM's version."""
    libraries = subprocess.check_output(["rustc", "--print", "target-libdir"], text=True).strip()
    tool = os.environ.get("LLVM_PROFDATA") or f"{libraries}/../bin/llvm-profdata"
    if not (found := shutil.which(tool)):
        sys.exit(f"benches/pgo.py: there is no {tool}: run `rustup component add llvm-tools`, or set LLVM_PROFDATA")
    return pathlib.Path(found)


def build() -> None:
    flags = {"RUSTFLAGS": f"-Cprofile-generate={INSTRUMENTED}", "CARGO_TARGET_DIR": str(INSTRUMENTED)}
    # The counters are in place before the link, which would take longest at the full level.
    homing = ["rustc", "--bin", "homing", "--", "-Copt-level=1"]
    # With both packages selected, the relay gets the same build of rustls as Homing.
    relay = ["build", "-p", "homing", "-p", "uring_relay", "--bin", "uring_relay"]
    for command, *options in homing, relay:
        subprocess.run([CARGO, command, "--profile", "dist", "--locked", *options], env=os.environ | flags, check=True)


def train_proxy(driver: str) -> None:
    # The sandbox would refuse the file with the counts.
    settings = f'sandbox = false\nio_driver = "{driver}"\n'
    homing = dataclasses.replace(proxy_rig.homing(HOMING), text=settings + proxy_rig.HOMING)
    for case in proxies.CASES:
        proxies.measure_case(case, 1, [homing], LOAD)
    proxy_site.table([homing], set(), 1, proxy_site.Programs(LOAD, proxy_rig.RELEASE / "loadgen"))
    for delivery in proxy_deliveries.CASES:
        with proxy_deliveries.backends(proxy_deliveries.server_tls() if delivery.has_starttls else None):
            lmtp = proxy_deliveries.homing_for(delivery, homing, settings)
            proxy_deliveries.measure([lmtp], 1, proxy_rig.RELEASE / "loadgen", delivery)


def train_director(driver: str) -> None:
    with counts.started(counts.Job(HOMING, counts.Tool(driver, allows_sandbox=False), 0)) as (proxy, _):
        login_process = lockstep.LoginProcess(proxy.folder / "login", proxy.folder / "auth", lambda: None)
        for number in range(LOOKUPS):
            login_process.look_up(f"user{number // 2}@example.org")


def train_relay() -> None:
    with Running(proxy_targets.relay(RELAY, RELAY_SECONDS), 0) as relay:
        for case in proxies.CASES:
            with contextlib.ExitStack() as stack:
                clients = Clients(LOAD, relay.address, case.tls)
                stack.callback(clients.stop)
                clients.do(case.prepare)
                clients.do(case.order)
        relay.process.wait(2 * RELAY_SECONDS)


def record(folder: pathlib.Path, tool: pathlib.Path) -> None:
    """Merges the counts. Functions that have not run are left out, so they are compiled as usual, not for size."""
    files = [file for file in folder.glob("*.profraw") if file.stat().st_size]
    if len(files) != len([HOMING, RELAY]):
        sys.exit(f"benches/pgo.py: Homing and the relay should each have written their counts, but there are {files}")
    merged = folder / "merged"
    subprocess.run([tool, "merge", "--sparse", "--output", merged, *files], check=True)
    RECORD.mkdir(exist_ok=True)
    (RECORD / "profdata.xz").write_bytes(lzma.compress(merged.read_bytes()))
    (RECORD / "inputs.txt").write_bytes(subprocess.run([CARGO, "--pgo-inputs"], check=True, capture_output=True).stdout)


def train(tool: pathlib.Path) -> None:
    proxy_rig.descriptors()
    with tempfile.TemporaryDirectory() as name, proxy_rig.backends(proxy_rig.RELEASE / "loadgen"):
        folder = pathlib.Path(name)
        # Homing writes as nobody. All processes of one program add to one file.
        shutil.chown(folder, "nobody")
        os.environ["LLVM_PROFILE_FILE"] = f"{folder}/%m.profraw"
        for driver in "io_uring", "epoll":
            train_proxy(driver)
            train_director(driver)
        train_relay()
        record(folder, tool)


def main() -> None:
    tool = profdata()
    build()
    train(tool)


if __name__ == "__main__":
    main()
