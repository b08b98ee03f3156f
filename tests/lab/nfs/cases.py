"""The control, and the cases with Homing."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import manual
from backend import Backend
from clients import STORAGES, Storage, User, stop_load
from events import Tier
from judge import Judge, Verdict
from mail_session import Session
from parts.waiting import Void
from proxies import Ring

CONTROL = "control"
# The control of the cases without a safety setting.
TIMEOUTS = "timeouts"
# The host runs on after its NFS lease has expired and its clients have gone. Dovecot logs that, whatever Homing does.
THAWED = "default-frozen"
# It runs only when it is named, since it can fail whatever Homing does. benches/nfs.md has its results.
ON_REQUEST = {"crash"}
# The control is judged after each round, until every mailbox is damaged.
CONTROL_ROUND_SECONDS = 10
CONTROL_ROUNDS = 18
# A case goes on until it has had the control's load, but for no more events than this.
MOST_EVENTS = 40
# Failovers and returns within seconds instead of minutes.
QUICK_HEALTH = """
health_slow_start = "0 s"
health_relapse_wait = "0 s"

[[health_check]]
protocol = "imap"
interval = "4 s"
fall_share = 100
"""


@dataclass(frozen=True)
class Rig:
    """What all cases share."""

    program: Path
    backends: Sequence[Backend]
    fence_command: Path
    directory: Path


@dataclass(frozen=True)
class Case:
    """An event that is repeated under load. Each time the users change their backend, so they also come back."""

    event: Callable[[Tier], None]
    least_events: int
    homing: str = manual.HOMING
    is_failover: bool = False
    has_fence_command: bool = False
    has_guests: bool = False

    def settings(self, fence_command: Path) -> str:
        """The proxies' configuration, without the listeners."""
        settings = self.homing
        if self.has_fence_command:
            published_path = manual.value(manual.HOMING_FENCE, "health_fence_command")
            settings += manual.HOMING_FENCE.replace(published_path, str(fence_command))
        if self.is_failover:
            settings += QUICK_HEALTH
        if self.has_guests:
            settings += manual.SHARING_HOMING
        return settings


CASES = {
    "moves": Case(Tier.move, least_events=8),
    "graceful": Case(Tier.move_gracefully, least_events=2),
    "drains": Case(Tier.drain, least_events=4),
    "upgrades": Case(Tier.upgrade, least_events=2),
    "cut": Case(Tier.cut, least_events=2, is_failover=True, has_fence_command=True),
    "frozen": Case(Tier.freeze, least_events=2, is_failover=True, has_fence_command=True),
    "default-moves": Case(Tier.move, least_events=8, homing=manual.HOMING_DEFAULTS),
    "default-drains": Case(Tier.drain, least_events=4, homing=manual.HOMING_DEFAULTS),
    "default-cut": Case(Tier.cut_for_a_while, least_events=2, homing=manual.HOMING_DEFAULTS, is_failover=True),
    THAWED: Case(Tier.freeze_for_a_while, least_events=2, homing=manual.HOMING_DEFAULTS, is_failover=True),
    TIMEOUTS: Case(
        Tier.cut_for_a_while,
        least_events=2,
        homing=manual.HOMING_DEFAULTS + "director_fencing = false\n",
        is_failover=True,
    ),
    "crash": Case(Tier.freeze_at_any_moment, least_events=2, is_failover=True, has_fence_command=True),
    # Last, since it changes the backends' configuration.
    "shared": Case(Tier.move, least_events=4, has_guests=True),
}


@dataclass
class Outcome:
    """What a case has shown."""

    name: str
    events: int = 0
    verdicts: list[Verdict] = field(default_factory=list)
    # Why the case proves nothing.
    void: str | None = None

    def has_passed(self) -> bool:
        """The control must damage every mailbox, a failover by timeouts some, and Homing otherwise none."""
        if self.name == CONTROL:
            return all(verdict.shows_corruption() for verdict in self.verdicts)
        if self.name == TIMEOUTS:
            return any(verdict.shows_corruption() for verdict in self.verdicts)
        return self.void is None and not any(map(self.is_damaged, self.verdicts))

    def is_damaged(self, verdict: Verdict) -> bool:
        """Any error in Dovecot's log counts. After a thaw only those do that report corruption."""
        return verdict.shows_corruption() if self.name == THAWED else bool(verdict.damage)


def run_control(rig: Rig) -> Outcome:
    """Each user's clients connect to both backends directly."""
    users = [User(CONTROL, storage, manual.BACKENDS) for storage in STORAGES]
    # Two backends that create one mailbox would be too easy a way to damage it.
    for user in users:
        with Session(manual.BACKENDS[0], user.name) as session:
            session.logout()
    judge = Judge(rig.backends)
    verdicts: dict[Storage, Verdict] = {}
    for _ in range(CONTROL_ROUNDS):
        for user in users:
            user.start()
        try:
            time.sleep(CONTROL_ROUND_SECONDS)
        finally:
            stop_load(users)
        verdicts |= {verdict.storage: verdict for verdict in judge.verdicts(users)}
        users = [user for user in users if not verdicts[user.storage].shows_corruption()]
        if not users:
            break
    return Outcome(CONTROL, verdicts=list(verdicts.values()))


def restore(backends: Sequence[Backend]) -> None:
    """Undoes the fault of an event that did not get to its end."""
    for backend in backends:
        backend.thaw()
        backend.reconnect()
        if not backend.is_on():
            backend.power_on()
            backend.wait_for_dovecot()


def run_case(name: str, rig: Rig, least_load: Mapping[Storage, int]) -> Outcome:
    """Runs a case with new proxies and new users. `least_load`: the mails that each mailbox must have accepted."""
    case = CASES[name]
    outcome = Outcome(name)
    users = [User(name, storage, manual.PROXIES) for storage in STORAGES]
    if case.has_guests:
        for backend in rig.backends:
            backend.enable_sharing()
    judge = Judge(rig.backends)
    ring = Ring(rig.program, case.settings(rig.fence_command), rig.directory / name)

    def lacks_load() -> bool:
        return any(user.ledger.acknowledged < least_load.get(user.storage, 0) for user in users)

    try:
        ring.wait_for_start()
        tier = Tier(ring, rig.backends, users)
        if case.has_guests:
            tier.invite_guests()
        tier.start_load()
        while outcome.events < case.least_events or lacks_load():
            if outcome.events == MOST_EVENTS:
                raise Void(f"less load than the control had, after {MOST_EVENTS} events")
            case.event(tier)
            outcome.events += 1
        stop_load(users)
    except Void as void:
        outcome.void = str(void)
    finally:
        # Clients that still wait for an answer end with their proxy.
        ring.kill()
        stop_load(users)
    restore(rig.backends)
    outcome.verdicts = judge.verdicts(users)
    return outcome
