#!/usr/bin/env python3
"""Two Dovecots on real NFS behind three proxies, judged in the mailbox: run.py [CASE]...

The cases are control, moves, graceful, drains, upgrades, cut, frozen, default-moves, default-drains, default-cut,
default-frozen, timeouts and shared. Without an argument these run. The case crash runs only when it is named.
benches/nfs.md describes all.

Needs root and `tests/setup.sh nfs`. Everything runs in namespaces of its own, for processes, mounts and the network,
and ends with this program. The logs and mailboxes of a failed run are kept.

    HOMING    the program; without it target/debug/homing
"""

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import host
import initramfs
import manual
import report
import site_files
from backend import Backend
from cases import CASES, CONTROL, ON_REQUEST, Outcome, Rig, run_case, run_control
from clients import Storage
from parts import namespaces
from parts.waiting import Void
from power_switch import PowerSwitch


def start_rig(program: Path, directory: Path) -> Rig:
    """Returns when both Dovecots answer."""
    host.make_networks()
    host.start_nfs_server(directory)
    image = initramfs.build(directory, site_files.write(program, directory))
    backends = [Backend(address, image, directory) for address in manual.BACKENDS]
    for backend in backends:
        backend.power_on()
    for backend in backends:
        backend.wait_for_dovecot()
    # An upgrade starts the program without root, which may not reach the original.
    reachable_program = Path(shutil.copy(program, directory / "homing"))
    return Rig(reachable_program, backends, PowerSwitch(backends, directory).command, directory)


def run_all(names: Sequence[str], rig: Rig) -> list[Outcome]:
    """The control must come first, since it sets the load that the others must reach."""
    outcomes = []
    least_load: dict[Storage, int] = {}
    for name in names:
        started = time.monotonic()
        if name == CONTROL:
            outcome = run_control(rig)
            least_load = {verdict.storage: verdict.acknowledged for verdict in outcome.verdicts}
        else:
            outcome = run_case(name, rig, least_load)
        print(f"{name}, {time.monotonic() - started:.0f} s: {report.summary(outcome)}", flush=True)
        outcomes.append(outcome)
    return outcomes


def run_inside(program: Path, names: Sequence[str]) -> None:
    """Exits with a message unless all cases pass."""
    os.umask(0o022)
    # Not /tmp, which is often a tmpfs: the NFS server cannot export one.
    directory = Path(tempfile.mkdtemp(prefix="homing-nfs-", dir="/var/tmp"))
    directory.chmod(0o755)
    print(f"logs and mailboxes: {directory}", flush=True)
    try:
        rig = start_rig(program, directory)
        outcomes = run_all(names, rig)
    except Void as void:
        sys.exit(f"the rig has failed: {void}")
    print(f"\n{report.table(outcomes)}\n")
    if CONTROL not in names:
        print("The control did not run, so the load was not compared with it.")
    if failed := [outcome.name for outcome in outcomes if not outcome.has_passed()]:
        sys.exit(f"failed: {', '.join(failed)}; see {directory}")
    for backend in rig.backends:
        backend.power_off()
    shutil.rmtree(directory)


def main() -> None:
    """Checks what the run needs, and runs itself once more in namespaces."""
    known = [CONTROL, *CASES]
    chosen = set(sys.argv[1:])
    program = Path(os.environ.get("HOMING", "target/debug/homing"))
    if not chosen <= set(known):
        sys.exit(__doc__)
    if not (host.UNPACKED / "complete").exists():
        sys.exit(f"{host.UNPACKED} is missing: run tests/setup.sh nfs")
    if not program.is_file():
        sys.exit(f"{program} is missing: build it, or set HOMING")
    namespaces.enter()
    chosen = chosen or set(known) - ON_REQUEST
    run_inside(program, [name for name in known if name in chosen])


if __name__ == "__main__":
    main()
