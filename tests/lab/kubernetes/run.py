#!/usr/bin/env python3
"""docs/guides/kubernetes.md on a real Kubernetes, with Dovecots in pods: run.py [PHASE]...

Without an argument all phases run:

    chart             helm lint, the schema, and the rendered objects. It needs no cluster
    compose           the services of the compose file, as pods
    at-rest           rejected upgrades, the pods' confinement, metrics, clients' addresses, a renewed certificate
    control           a client bypasses the proxies, and the judge must notice
    rollout           under load, as all below: a rollout of the proxies
    backends          a rollout of the backends
    delete            all proxies are deleted at once
    force-delete      the same, without waiting for the old pods
    scale-proxies     to four and back, twice
    scale-backends    to three and back
    typo              a wrong setting with and without the hook, a restart of a healthy proxy, and the way back
    rules             a new default domain halts the rollout at its first pod; all pods are then replaced together
    list-backend      a new entry of backends.servers joins, and a removed one stays out
    fence             the fence command deletes the pod of a failed backend
    reinstall         three replicas on the volumes of five, by Helm and rendered twice; scaling down; an eviction
    released          uninstalling; an upgrade from the chart 1.4.0, and a rollback

The cluster has one node. Its network ignores NetworkPolicies, and its pods have no resource limits.

Needs root and `tests/setup.sh kubernetes`. Everything runs in namespaces of its own, for processes, mounts and the
network, and ends with this program. The logs and mailboxes of a failed run are kept.

    HOMING             the program; without it target/debug/homing
    HOMING_RELEASED    the program 1.4.0, for the chart of that release; without it HOMING
"""

import os
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import cluster
import manual
import rendering
import surroundings
from changes import CHANGES
from commands import attempt
from compose import check_compose
from disruptions import DISRUPTIONS, displace_a_user, run_control, run_disruption
from images import Programs
from installation import check_at_rest, install
from parts import namespaces
from parts.waiting import Failure
from patience import POLL_INTERVAL
from reinstallation import REINSTALLATIONS

UNDER_LOAD = DISRUPTIONS | CHANGES
PHASES = ["chart", "compose", "at-rest", "control", *UNDER_LOAD, *REINSTALLATIONS]


def step(name: str, action: Callable[[], str | None]) -> None:
    started = time.monotonic()
    print(f"{time.strftime('%T')} {name}", end="", flush=True)
    summary = action()
    print(f", {time.monotonic() - started:.0f} s: {summary or 'ok'}", flush=True)


def keep_logs(directory: Path) -> None:
    """Runs until the test ends."""
    while True:
        cluster.keep_logs(directory)
        time.sleep(POLL_INTERVAL)


def run_phases(names: Sequence[str], programs: Programs, directory: Path) -> None:
    """Stops at the first failure, since each phase needs a healthy tier."""
    rendering.write_values()
    if "chart" in names:
        step("chart", rendering.check_chart)
    if set(names) <= {"chart"}:
        return
    node = cluster.Node(directory)
    step("cluster", partial(node.start, programs))
    threading.Thread(target=keep_logs, args=(directory,), daemon=True).start()
    run_in_cluster(names, directory)
    node.stop()


def run_in_cluster(names: Sequence[str], directory: Path) -> None:
    if "compose" in names:
        step("compose", partial(check_compose, directory))
    if set(names) <= {"chart", "compose"}:
        return
    step("dovecots", partial(surroundings.prepare, directory))
    step("install", install)
    if "at-rest" in names:
        step("at-rest", partial(check_at_rest, directory))
    displace_a_user()
    if "control" in names:
        step("control", partial(run_control, directory))
    for name, disruption in UNDER_LOAD.items():
        if name in names:
            step(name, partial(run_disruption, name, disruption, directory))
    for name, reinstallation in REINSTALLATIONS.items():
        if name in names:
            step(name, partial(reinstallation, directory))


def run_inside(names: Sequence[str], programs: Programs) -> None:
    """Exits with a message unless all phases pass."""
    os.umask(0o022)
    directory = Path(tempfile.mkdtemp(prefix="homing-kubernetes-", dir="/var/tmp"))
    directory.chmod(0o755)
    (directory / "logs").mkdir()
    print(f"logs and mailboxes: {directory}", flush=True)
    # The page's commands run in this copy. The node's root could not read the repository below a home directory.
    shutil.copytree(manual.DIST, directory / "dist", symlinks=True)
    os.chdir(directory)
    cluster.use_programs(directory)
    try:
        run_phases(names, programs, directory)
    except Failure as failure:
        if (directory / "node/started").exists():
            attempt("kubectl describe pods --all-namespaces > logs/pods.txt")
        sys.exit(f": failed: {failure}\nsee {directory}/logs")
    shutil.rmtree(directory)


def main() -> None:
    """Checks what the run needs, and runs itself once more in namespaces."""
    chosen = set(sys.argv[1:])
    program = Path(os.environ.get("HOMING", "target/debug/homing")).resolve()
    released = Path(os.environ.get("HOMING_RELEASED", program)).resolve()
    if not chosen <= set(PHASES):
        sys.exit(__doc__)
    if not (cluster.INSTALLED / "complete").exists():
        sys.exit(f"{cluster.INSTALLED} is missing: run tests/setup.sh kubernetes")
    if not program.is_file():
        sys.exit(f"{program} is missing: build it, or set HOMING")
    if not released.is_file():
        sys.exit(f"{released} is missing: correct HOMING_RELEASED")
    namespaces.enter()
    run_inside(list(chosen) or PHASES, Programs(program, released, cluster.INSTALLED / "conda/bin/kubectl"))


if __name__ == "__main__":
    main()
