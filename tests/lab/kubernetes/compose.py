"""The compose file, without an engine: Compose reads it, and each of its services runs as a pod."""

import json
from pathlib import Path
from typing import Any

import manual
from cluster import make_directory, pod_addresses
from commands import apply, shell
from images import HOMING_ID, VMAIL_ID
from parts.waiting import expect
from patience import wait_until

ACCOUNTS = {"root": 0, "homing": HOMING_ID}
# An engine gives a new volume the owner of the image's directory.
VOLUME_OWNERS = {"state": HOMING_ID, "mail": VMAIL_ID}


def pod_of(name: str, service: dict[str, Any], directory: Path) -> dict[str, Any]:
    """With the service's user, files and restrictions. The proxy's fixed address cannot be had here."""
    volumes = {}
    for volume in service["volumes"]:
        source = volume["source"] if volume["type"] == "bind" else f"{directory}/compose-{volume['source']}"
        volumes[volume["target"]] = {"hostPath": {"path": source}}
    for tmpfs in service.get("tmpfs", []):
        volumes[tmpfs.partition(":")[0]] = {"emptyDir": {}}
    user = ACCOUNTS[service.get("user", "root")]
    container = {
        "name": name,
        "image": service.get("image", "dovecot:test"),
        "imagePullPolicy": "Never",
        "volumeMounts": [{"name": f"volume-{number}", "mountPath": target} for number, target in enumerate(volumes)],
        "securityContext": {
            "runAsUser": user,
            "runAsGroup": user,
            "readOnlyRootFilesystem": service.get("read_only", False),
            "capabilities": {"drop": service.get("cap_drop", [])},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }
    sysctls = [{"name": sysctl, "value": value} for sysctl, value in service.get("sysctls", {}).items()]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"service": name}},
        "spec": {
            "containers": [container],
            "volumes": [{"name": f"volume-{number}"} | source for number, source in enumerate(volumes.values())],
            "securityContext": {"sysctls": sysctls},
        },
    }


def start(pod: dict[str, Any]) -> None:
    """A headless Service gives the pod its service's name in DNS, as an engine does."""
    name = pod["metadata"]["name"]
    spec = {"clusterIP": "None", "selector": pod["metadata"]["labels"]}
    apply(pod, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec})
    shell(f"kubectl wait --for=condition=Ready pod/{name} --timeout=5m")


def run_pods(directory: Path) -> None:
    enter, add_user, _up, log_in, ask = manual.COMPOSE.splitlines()
    services = json.loads(shell(f"{enter}\n{add_user}\ndocker-compose config --format json"))["services"]
    for name, service in services.items():
        expect(Path(service["build"]["context"], service["build"]["dockerfile"]).is_file(), f"{name} cannot be built")
    proxy = services["homing"]
    trust = f"login_trusted_networks = {proxy['networks']['default']['ipv4_address']}\n"
    expect(trust in Path("dist/compose/dovecot.conf").read_text(), "the Dovecots do not trust the proxy")
    expect({port["published"] for port in proxy["ports"]} == {"143", "993"}, "other ports are published")

    for volume, owner in VOLUME_OWNERS.items():
        make_directory(directory / f"compose-{volume}", owner)
    pods = {name: pod_of(name, service, directory) for name, service in services.items()}
    # The proxy first: an engine starts them in any order.
    for name in sorted(pods, reverse=True):
        start(pods[name])

    def backend_of_a_login() -> str:
        folders = shell(log_in.replace("localhost", pod_addresses("service=homing")["homing"]))
        expect("INBOX" in folders, f"no INBOX in {folders!r}")
        summary = json.loads(shell(ask.replace("docker compose exec homing", "kubectl exec homing --") + " --json"))
        (place,) = summary["places"]
        name = place["current"]
        wait_until(f"{name} has logged the login", lambda: "Logged in: user=<ann>" in shell(f"kubectl logs {name}"))
        return name

    backend = backend_of_a_login()
    shell(f"kubectl delete pod {backend}")
    start(pods[backend])
    expect(backend_of_a_login() == backend, "the user has moved, since the backend has a new address")


def check_compose(directory: Path) -> None:
    """In a namespace of its own, where the names of the services are free."""
    shell("kubectl create namespace compose; kubectl config set-context --current --namespace=compose")
    try:
        shell("kubectl wait --for=create serviceaccount/default")
        run_pods(directory)
    finally:
        shell("kubectl config set-context --current --namespace=default")
