"""The phases that uninstall the release, and install another. Clients work whenever Helm has a release."""

import time
from pathlib import Path

import manual
from cluster import pod_addresses
from commands import attempt, expect_rejection, get, shell
from disruptions import Disruption, Scene, ring_size, run_disruption
from images import RELEASED_VERSION
from installation import PROXIES, ROLLOUT, UPGRADE, connect_load_balancer
from parts.waiting import expect
from patience import wait_until
from rendering import CHART

INSTALL = f"helm install mail {CHART} -f values.yaml"
RENDER = f"helm template mail {CHART} -f values.yaml --skip-tests"
# Seconds for which a proxy serves without a majority.
LEASE = 20


def for_fifth_proxy(steps: str) -> str:
    """The guide's steps are for the fourth."""
    return steps.replace("replicas=4", "replicas=5").replace("replicas=3", "replicas=4").replace("homing-3", "homing-4")


def status() -> str:
    result = attempt("kubectl exec mail-homing-0 -- homing status")
    return result.stdout + result.stderr


def uninstall() -> None:
    shell(manual.UNINSTALL)
    left = shell("kubectl get all,configmaps,secrets,serviceaccounts -l app.kubernetes.io/instance=mail -o name")
    expect(not left, f"uninstalling has left {left}")


def wait_for_service() -> None:
    shell(ROLLOUT)
    wait_until("the status has the backends", lambda: "dovecot-1." in status())
    connect_load_balancer()


def check_rendered_installation() -> None:
    """Without a cluster the chart cannot refuse the volumes of five, or keep the ring's secret."""
    shell(f"{RENDER} | kubectl apply -f -\n{ROLLOUT}")
    wait_until("the status names the missing voters", lambda: "lacks 2 of the 5 voters" in status())
    secret = get("secret mail-homing-ring")["data"]
    expect_rejection(f"{RENDER} | kubectl apply -f -", "field is immutable")
    shell(manual.COPY_SECRETS)
    expect(get("secret mail-ring")["data"] == secret, "the ring's secret has changed")
    shell(f"{RENDER} | kubectl delete --cascade=foreground -f -")


def grow_to_five(_: Scene) -> None:
    shell(manual.ADD_PROXY)
    shell(for_fifth_proxy(manual.ADD_PROXY))


def shrink_to_three(scene: Scene) -> None:
    expect(ring_size("mail-homing-0") == 5, "a voter was removed without a command")
    shell(for_fifth_proxy(manual.REMOVE_PROXY))
    shell(manual.REMOVE_PROXY)
    # The evicted proxy stays away until the others have renewed their leases without it. Two of five could not.
    shell("kubectl drain node --delete-emptydir-data --pod-selector=statefulset.kubernetes.io/pod-name=mail-homing-2")
    lease_end = time.monotonic() + LEASE
    wait_until("a lease from before the eviction has expired", lambda: time.monotonic() > lease_end)
    scene.load.wait_for_everybody()
    shell(f"kubectl uncordon node\n{ROLLOUT}")


def reinstall(directory: Path) -> str:
    """Three replicas on the volumes of five are refused, and the printed steps lead to three voters."""
    run_disruption("grow", Disruption(grow_to_five), directory)
    uninstall()
    expect_rejection(INSTALL, "install with --set replicas=5")
    expect(not pod_addresses(PROXIES), "the refused installation has started proxies")
    check_rendered_installation()
    shell(f"{INSTALL} --set replicas=5 -f -", manual.OWN_SECRETS_VALUES)
    wait_for_service()
    return run_disruption("shrink", Disruption(shrink_to_three), directory)


def upgrade_chart(_: Scene) -> None:
    """With --reuse-values, under which the values that the released chart lacks have no defaults."""
    expect_rejection(UPGRADE, "names without a domain are refused")
    prepared = f"{UPGRADE} --set settings.distinct_domainless_names=true"
    expect_rejection(f"{prepared} --set backends.tls.name=other.example.org", "step: ")
    shell(f"{prepared} --set commonLabels.team=mail")
    shell(f"{ROLLOUT}\nhelm test mail")
    shell(f"helm rollback mail 1\n{ROLLOUT}")


def upgrade_from_release(directory: Path) -> str:
    """From the released chart to the present one, and back."""
    uninstall()
    shell(manual.DELETE_STATE)
    expect(not get("pvc")["items"], "a claim is left")
    repository = manual.DIST.parent
    commit = (repository / "tests/golden/released" / RELEASED_VERSION / "commit").read_text().strip()
    shell(f"git -C '{repository}' archive --prefix=released/ {commit} dist | tar -x")
    shell(f"helm install mail released/{CHART} -f values.yaml")
    wait_for_service()
    return run_disruption("released", Disruption(upgrade_chart), directory)


REINSTALLATIONS = {"reinstall": reinstall, "released": upgrade_from_release}
