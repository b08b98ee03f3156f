"""The phases under load that change the release's values: a typo, a domain, another backend, and a fence command."""

import json
from typing import Any

import manual
from cluster import pod_addresses
from commands import attempt, expect_rejection, get, homing, shell
from disruptions import BACKEND_DOMAIN, Disruption, Scene
from installation import PROXIES, ROLLOUT, UPGRADE, evict
from load import USERS
from parts.waiting import expect
from patience import wait_until
from surroundings import SPARE, start_spare

TYPO = "brute_forse"


def container_status(pod: str) -> Any:
    """Empty while the pod has no container."""
    return json.loads(
        shell(f"kubectl get pod {pod} --ignore-not-found -o 'jsonpath={{.status.containerStatuses[0]}}'") or "{}"
    )


def send_clients_to(pod: str | None) -> None:
    """Narrows the public Service to one pod, or with None opens it to all again."""
    patch = json.dumps({"spec": {"selector": {"statefulset.kubernetes.io/pod-name": pod}}})
    shell(f"kubectl patch service mail-homing --type=merge -p '{patch}'")


def restart_first_container(scene: Scene) -> None:
    """Clients go elsewhere meanwhile, since no load balancer is warned of a process that ends."""

    def is_back() -> bool:
        status = container_status("mail-homing-0")
        return bool(status["restartCount"] == 1 and status["ready"])

    send_clients_to("mail-homing-1")
    # A change of a pod makes the kubelet update its volumes at once.
    shell("kubectl annotate pod mail-homing-0 refreshed=yes")
    scene.load.wait_for_everybody()
    # The command may end with the container.
    attempt("kubectl exec mail-homing-0 -- sh -c 'kill 1'")
    wait_until("the healthy pod has restarted with its own settings", is_back)
    send_clients_to(None)
    scene.load.wait_for_everybody()


def make_typo(scene: Scene) -> None:
    """First past the hook, as under Argo CD, and then with it."""
    upgrade = f"{UPGRADE} --set settings.{TYPO}=slow"
    shell(f"{upgrade} --no-hooks")
    wait_until("the last pod has failed", lambda: container_status("mail-homing-2").get("restartCount"))
    restart_first_container(scene)
    expect_rejection("helm test mail", "mail-homing-test")
    expect("2 of 3 proxies are ready" in shell("kubectl logs mail-homing-test"), "helm test fails for another reason")
    expect(TYPO in shell(manual.ROLL_BACK), "the log does not name the typo")
    shell("helm test mail")
    # A new pod, since each phase ends with no restarted container.
    evict("mail-homing-0")

    before = get("statefulset mail-homing")["spec"]
    expect_rejection(upgrade, TYPO)
    expect(get("statefulset mail-homing")["spec"] == before, "the rejected upgrade has changed the proxies")


def change_rules(scene: Scene) -> None:
    def log() -> str:
        return shell("kubectl logs mail-homing-2 || true")

    shell(f"{UPGRADE} --set settings.auth_default_domain=example.net")
    wait_until("the first pod waits", lambda: "auth_default_domain differs" in log())
    scene.load.wait_for_everybody()
    expect(not container_status("mail-homing-2")["ready"], "a pod with other rules is ready")
    expect(get("statefulset mail-homing")["status"]["updatedReplicas"] == 1, "the rollout has gone on")
    shell(manual.REPLACE_PROXIES)
    for pod in pod_addresses(PROXIES):
        expect("example.net" in shell(f"kubectl exec {pod} -- homing config show --local"), f"{pod} has the old rules")


def backend_list(pod: str) -> dict[str, Any]:
    return {backend["address"]: backend for backend in homing("status", pod)}


def list_a_backend(scene: Scene) -> None:
    def proxies_with_spare() -> int:
        return sum(SPARE in backend_list(pod) for pod in pod_addresses(PROXIES))

    shell(f"{UPGRADE} --set 'backends.servers={{name:{SPARE}.}}'\n{ROLLOUT}")
    expect(proxies_with_spare() == 0, "a backend has joined before it runs")
    start_spare()
    wait_until("all proxies have the listed backend", lambda: proxies_with_spare() == 3)
    homing(f"move {USERS[2]} {SPARE}")
    wait_until("the listed backend serves", lambda: any(stay.backend == "spare" for stay in scene.judge.stays()))

    shell(f"kubectl exec mail-homing-0 -- homing backend drain --within 10s --wait {SPARE}")
    homing(f"backend remove {SPARE}")
    shell(manual.RESTART_PROXIES)
    expect(proxies_with_spare() == 0, "a restart has brought the removed backend back")
    shell("kubectl delete pod/spare service/spare")


def fence_a_backend(_: Scene) -> None:
    """The backend stops serving IMAP but runs on, so that only the fence command replaces its pod."""
    backend = f"dovecot-1.{BACKEND_DOMAIN}"

    def identity() -> str:
        return shell("kubectl get pod dovecot-1 --ignore-not-found -o 'jsonpath={.metadata.uid}'")

    def log() -> str:
        return shell(f"kubectl logs -l {PROXIES} --tail=-1")

    shell(manual.ALLOW_FENCING)
    shell(f"{UPGRADE} -f - --set fenceCommand.secretName=backend-ca\n{ROLLOUT}", manual.FENCE_VALUES)
    shell("kubectl exec mail-homing-0 -- cat /etc/homing-fence/ca.crt")
    failed = identity()
    shell("kubectl exec dovecot-1 -- sh -c 'echo protocols = lmtp >> /etc/dovecot/dovecot.conf && doveadm reload'")
    wait_until("the fence command has deleted the pod", lambda: identity() != failed)
    wait_until("the fence command has succeeded", lambda: f"backend {backend} is fenced" in log())
    shell("kubectl rollout status statefulset/dovecot")
    wait_until("the backend is in service again", lambda: backend_list("mail-homing-0")[backend]["state"] == "up")


CHANGES = {
    "typo": Disruption(make_typo),
    "rules": Disruption(change_rules, may_fail_logins=True),
    "list-backend": Disruption(list_a_backend, may_move_users=True),
    "fence": Disruption(fence_a_backend, may_fail_logins=True, may_move_users=True),
}
