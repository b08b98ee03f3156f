"""A director's site follows docs/migrate to its end, and back (docs/testing.md). tests/lab/packages/walk.sh boots its
hosts, and runs this."""

import argparse
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import steps
from parts.waiting import Failure
from tier import Tier

LOGS = Path(__file__).resolve().parents[3] / "target/director-guide"
# Of a stage's faults. The hosts' logs have the rest.
FAULTS_SHOWN = 12


def first_host(tier: Tier) -> None:
    steps.replace_director(tier, tier.proxies[0])


def all_hosts(tier: Tier) -> None:
    for host in tier.proxies[1:]:
        steps.replace_director(tier, host)
        tier.wait_until_served()


def dovecot_24(tier: Tier) -> None:
    steps.upgrade_dovecot(tier, tier.proxies[2])


def own_imap(tier: Tier) -> None:
    """Beside Dovecot 2.3 and 2.4. The first host keeps its login processes, and all keep Dovecot's LMTP."""
    steps.prepare_backends(tier)
    for host in tier.proxies[1:]:
        steps.take_ports(tier, host, "imap")
        tier.wait_until_served()


def own_listeners(tier: Tier) -> None:
    steps.take_ports(tier, tier.proxies[0], "imap")
    for host in tier.proxies:
        steps.take_ports(tier, host, "lmtp")
        tier.wait_until_served()
        steps.end_login_processes(tier, host)
    tier.hold_many_sessions()


def first_back(tier: Tier) -> None:
    steps.restart_poolmon(tier)
    steps.restore_director(tier, tier.proxies[2])


def all_back(tier: Tier) -> None:
    for host in reversed(tier.proxies[:2]):
        steps.restore_director(tier, host)
        tier.wait_until_served()


STAGES: dict[str, Callable[[Tier], None]] = {
    "first-host": first_host,
    "all-hosts": all_hosts,
    "health": steps.replace_poolmon,
    "dovecot-2.4": dovecot_24,
    "own-imap": own_imap,
    "own-listeners": own_listeners,
    "closed-ring": steps.close_ring,
    "first-back": first_back,
    "all-back": all_back,
}


def pass_stage(tier: Tier, name: str, kills: bool) -> bool:
    """Prints the stage's result, and returns whether it has passed."""
    began = time.monotonic()
    try:
        STAGES[name](tier)
        tier.wait_until_served()
        if kills:
            tier.lose_a_backend()
        summary, faults = tier.judge()
    except (Failure, OSError, subprocess.SubprocessError) as failure:
        summary = str(failure)
        faults = [said.stdout.strip() for said in tier.verdicts()] + tier.journal.judge([])[1] + ["the stage has ended"]
    print(f"{'FAILED' if faults else 'ok':7}{name:15}{time.monotonic() - began:4.0f} s  {summary}")
    for fault in faults[:FAULTS_SHOWN]:
        print(f"         {fault}")
    return not faults


def save_logs(tier: Tier) -> None:
    LOGS.mkdir(parents=True, exist_ok=True)
    for old in LOGS.glob("*.log"):
        old.unlink()
    (LOGS / "backends.log").write_text(tier.storage.log())
    for host in tier.proxies:
        for version in host.systems:
            host.switch_to(version)
            (LOGS / f"{host.address}-{version}.log").write_text(host.log())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=str.split, default=[], help="the stages that lose a backend; all by default")
    parser.add_argument("--package", type=Path)
    parser.add_argument("--debian-13", metavar="PID", help="the last host's second system; without it, one stage")
    parser.add_argument("hosts", nargs="*", metavar="PID ADDRESS", help="without hosts only the names are checked")
    options = parser.parse_args()
    if unknown := [name for name in options.kills if name not in STAGES]:
        sys.exit(f"there is no stage {unknown[0]}: name some of {' '.join(STAGES)}")
    if not options.hosts:
        return
    tier = Tier(dict(zip(options.hosts[1::2], options.hosts[::2], strict=True)), options.package)
    names = list(STAGES)[:1]
    if options.debian_13:
        tier.proxies[2].systems["2.4"] = options.debian_13
        names = list(STAGES)
    try:
        tier.open()
        for name in names:
            if not pass_stage(tier, name, name in (options.kills or names)):
                sys.exit(f"FAILED: the stage {name}. The logs are in {LOGS}")
    except Failure as failure:
        sys.exit(f"FAILED: the site does not start: {failure}. The logs are in {LOGS}")
    finally:
        for host in tier.proxies:
            host.take_out()
        save_logs(tier)


if __name__ == "__main__":
    main()
