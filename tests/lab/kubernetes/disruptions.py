"""The phases under load. Each does one thing to the pods, and says what must hold apart from the judge's rules."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import manual
from cluster import pod_addresses
from commands import attempt, expect_rejection, homing, shell
from installation import PROXIES, UPGRADE, expect_no_crash, lmtp_server
from judge import Judge, Verdict
from load import USERS, Ledger, Load, inbox
from parts.waiting import expect
from patience import wait_until

BACKENDS = "app=dovecot"
BACKEND_DOMAIN = "dovecot.default.svc.cluster.local"


@dataclass(frozen=True)
class Scene:
    """What a phase can use while the clients work."""

    load: Load
    judge: Judge


@dataclass(frozen=True)
class Disruption:
    action: Callable[[Scene], None]
    may_fail_logins: bool = False
    may_move_users: bool = False


def other_backend(user: str) -> str:
    """The pod of the first two that does not have the user."""
    (place,) = homing(f"status {user}")
    return "dovecot-1" if (place["current"] or place["hashed"]).startswith("dovecot-0") else "dovecot-0"


def displace_a_user() -> None:
    """The hash does not lead to this user's backend, so proxies that forget their users would move the user."""
    with inbox(USERS[0], pod_addresses(PROXIES)["mail-homing-0"], tls=None) as session:
        session.select()
    homing(f"move {USERS[0]} {other_backend(USERS[0])}.{BACKEND_DOMAIN}")


def replace_pods(selector: str, script: str) -> None:
    """Runs lines that must leave each of these pods at a new address."""
    before = pod_addresses(selector)
    shell(script)
    after = pod_addresses(selector)
    expect(after.keys() == before.keys() and not set(after.items()) & set(before.items()), f"{before} are now {after}")


def restart_proxies(_: Scene) -> None:
    replace_pods(PROXIES, manual.RESTART_PROXIES)


def restart_backends(_: Scene) -> None:
    replace_pods(BACKENDS, manual.RESTART_BACKENDS)


def delete_proxies(options: str) -> None:
    pods = " ".join(f"pod/{name}" for name in pod_addresses(PROXIES))
    script = f"""
        kubectl delete {pods} {options}
        for pod in {pods}; do kubectl wait --for=create $pod --timeout=5m; done
        kubectl wait --for=condition=Ready {pods} --timeout=5m
    """
    replace_pods(PROXIES, script)


def kill_proxies(scene: Scene) -> None:
    """The proxies are lost. Without a doveadm port the moves of later phases would wait for 31 minutes."""
    delete_proxies("--force --grace-period=0")
    scene.load.wait_for_everybody()
    for pod in pod_addresses(BACKENDS):
        homing(f"backend health overrule {pod}.{BACKEND_DOMAIN}")


def ring_size(pod: str) -> int:
    return len(homing("ring status", pod))


def scale_proxies(scene: Scene) -> None:
    first_three = pod_addresses(PROXIES)
    upgrade, rest = manual.ADD_PROXY.split("\n", 1)
    shell(upgrade)
    expect_rejection(f"{UPGRADE} --set replicas=5", "only 3 of 4 proxies are ready")
    expect(ring_size("mail-homing-0") == 3, "the replica count alone has changed the ring")
    shell(rest)
    expect(ring_size("mail-homing-1") == ring_size("mail-homing-3") == 4, "the ring has not four members")
    fourth = pod_addresses(PROXIES)["mail-homing-3"]
    for user in USERS:
        with inbox(user, fourth, tls=None) as session:
            session.select()
    scene.load.wait_for_everybody()
    *removal, _delete_volume = manual.REMOVE_PROXY.splitlines()
    shell("\n".join(removal))
    wait_until("the ring has three members", lambda: ring_size("mail-homing-1") == 3)
    # The fourth proxy returns with the volume that it had as a member.
    shell(manual.ADD_PROXY)
    expect(ring_size("mail-homing-3") == 4, "the fourth proxy has not joined again")
    shell(manual.REMOVE_PROXY)
    expect(pod_addresses(PROXIES) == first_three, "scaling has replaced other proxies")


def scale_backends(scene: Scene) -> None:
    third = f"dovecot-2.{BACKEND_DOMAIN}"

    def proxies_with_third() -> int:
        return sum(third in shell(f"kubectl exec {pod} -- homing status") for pod in pod_addresses(PROXIES))

    def has_users() -> bool:
        return any(stay.backend == "dovecot-2" and stay.end == math.inf for stay in scene.judge.stays())

    shell(manual.ADD_BACKEND)
    wait_until("all proxies have the new backend", lambda: proxies_with_third() == 3)
    # Active users stay where they are, and the test has no others.
    shell("kubectl exec mail-homing-0 -- homing flush all")
    wait_until("the new backend has sessions", has_users)
    scene.load.wait_for_everybody()

    *removal, scale_down = manual.REMOVE_BACKEND.splitlines()
    shell("\n".join(removal))
    scene.load.wait_for_everybody()
    expect(not has_users(), "the drained backend has sessions")
    expect(proxies_with_third() == 0, "DNS has brought the removed backend back")
    shell(manual.ADD_BACKEND_AGAIN)
    wait_until("all proxies have the backend again", lambda: proxies_with_third() == 3)
    shell("\n".join([*removal, scale_down]))
    wait_until("the third backend has gone", lambda: attempt("kubectl get pod dovecot-2").returncode != 0)


DISRUPTIONS = {
    "rollout": Disruption(restart_proxies),
    "backends": Disruption(restart_backends),
    "delete": Disruption(lambda _: delete_proxies(""), may_fail_logins=True),
    # The old pods still run when their successors start, and may be killed before they have saved their users.
    "force-delete": Disruption(kill_proxies, may_fail_logins=True, may_move_users=True),
    "scale-proxies": Disruption(scale_proxies),
    "scale-backends": Disruption(scale_backends, may_move_users=True),
}


def under_load(name: str, action: Callable[[Scene], None], directory: Path) -> tuple[Ledger, Verdict]:
    """Every user is served before the action and after it, so that a tier that does nothing cannot pass."""
    judge = Judge(directory / "dovecot")
    with Load(name, lmtp_server()) as load:
        try:
            load.wait_for_everybody()
            action(Scene(load, judge))
            load.wait_for_everybody()
        finally:
            failures = sorted(load.ledger.failed_logins + load.ledger.deferrals)
            (directory / f"logs/clients-{name}.log").write_text("\n".join(failures))
    ledger = load.ledger

    def has_seen_all() -> bool:
        stays = judge.stays()
        sessions = sum(stay.client is not None for stay in stays)
        return sessions >= len(ledger.logins) and len(stays) - sessions >= sum(map(len, ledger.delivered.values()))

    wait_until("the backends' logs have every login and delivery", has_seen_all)
    return ledger, judge.verdict(ledger, pod_addresses(BACKENDS)["dovecot-0"])


def run_disruption(name: str, disruption: Disruption, directory: Path) -> str:
    """Returns a summary. Raises Failure."""
    ledger, verdict = under_load(name, disruption.action, directory)
    expect(not verdict.doubled, f"users on two backends: {verdict.doubled}")
    expect(not verdict.lost, f"acknowledged mails are lost: {verdict.lost}")
    expect(not verdict.damage, f"Dovecot reports damage: {verdict.damage}")
    expect(disruption.may_fail_logins or not ledger.failed_logins, f"logins have failed: {ledger.failed_logins}")
    expect(disruption.may_move_users or not verdict.moved, f"users have moved: {verdict.moved}")
    expect_no_crash()
    mails = sum(map(len, [*ledger.appended.values(), *ledger.delivered.values()]))
    return (
        f"{len(ledger.logins)} logins, {len(ledger.failed_logins)} failed; {mails} mails, none lost, "
        f"{len(ledger.deferrals)} deferred; {len(verdict.moved)} users moved, none on two backends"
    )


def run_control(directory: Path) -> str:
    """The judge must notice a client that bypasses the proxies, and the mail that it expunges."""
    user = USERS[1]
    expunged = set()

    def bypass(scene: Scene) -> None:
        subject = scene.load.ledger.delivered[user][0]
        with inbox(user, pod_addresses(BACKENDS)[other_backend(user)], tls=None) as session:
            session.select()
            _, (numbers,) = session.search(None, "BODY", f'"{subject} x"')
            session.store(numbers.decode(), "+FLAGS", r"(\Deleted)")
            session.expunge()
        expunged.add(subject)

    _, verdict = under_load("control", bypass, directory)
    expect(verdict.doubled == verdict.moved == {user}, f"the judge finds {verdict.doubled} and {verdict.moved}")
    expect(verdict.lost == expunged, f"the judge misses {verdict.lost}, and not {expunged}")
    return "the judge has found the user on two backends, and the lost mail"
