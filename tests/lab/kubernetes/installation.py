"""Installs the chart by the page, and looks at the proxies at rest."""

import base64
import http.client
import json
import socket
import ssl
import subprocess
from pathlib import Path

import manual
from cluster import CLIENT, HAPROXY, LOAD_BALANCER, NODE, assign_load_balancer, pod_addresses
from commands import attempt, expect_rejection, get, shell
from judge import Judge
from load import USERS, deliver, inbox
from parts.mail_clients import CLIENT_ERRORS, CLIENT_TIMEOUT
from parts.ports import accepts
from parts.waiting import Failure, expect
from patience import wait_until
from rendering import ALL_VALUES, CHART, configuration, render
from surroundings import issue_certificate

PROXIES = "app.kubernetes.io/name=homing"
UPGRADE = f"helm upgrade mail {CHART} --reuse-values"
ROLLOUT = "kubectl rollout status statefulset/mail-homing"


def lmtp_server() -> str:
    return get("service mail-homing-internal")["spec"]["clusterIP"]


def expect_no_crash() -> None:
    for pod in get(f"pods -l {PROXIES}")["items"]:
        restarts = sum(container["restartCount"] for container in pod["status"].get("containerStatuses", []))
        expect(restarts == 0, f"{pod['metadata']['name']} has crashed {restarts} times")


def evict(pod: str) -> None:
    """As a node's drain does, within the disruption budget. Returns when the pod's successor is ready."""
    address = pod_addresses(PROXIES)[pod]
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    request = f"kubectl create --raw /api/v1/namespaces/default/pods/{pod}/eviction -f -"
    wait_until(f"the budget allows to evict {pod}", lambda: attempt(request, eviction).returncode == 0)
    wait_until(f"{pod} has a successor", lambda: pod_addresses(PROXIES).get(pod) not in {None, address})
    shell(f"kubectl wait --for=condition=Ready pod/{pod} --timeout=5m")


def connect_load_balancer() -> None:
    assign_load_balancer("mail-homing")
    wait_until("the load balancer's address works", lambda: accepts(LOAD_BALANCER, 993))


def install() -> None:
    """The page's first command, and its upgrade to the values for production."""
    # The namespace rejects pods that fall short of the standard. Only the test's Dovecots do.
    shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    shell(manual.INSTALL)
    # A proxy adds the backends a moment after it has become ready.
    status = manual.INSTALL.splitlines()[-1]
    wait_until("the status has the backends", lambda: "dovecot-1.dovecot.default.svc.cluster.local" in shell(status))
    shell("kubectl label namespace default pod-security.kubernetes.io/enforce-")
    expect_no_crash()
    connect_load_balancer()
    with inbox(USERS[0], LOAD_BALANCER, tls=None) as session:
        expect(session.select()[0] == "OK", "no INBOX with the default values")

    def secrets() -> list[dict[str, str]]:
        return [secret["data"] for secret in get("secrets mail-homing-ring mail-homing-http")["items"]]

    expect("immutable" not in get("secret mail-homing-ring"), "Helm has made the ring's secret immutable")
    installed = secrets()
    shell(manual.UPGRADE)
    expect(secrets() == installed, "the upgrade has changed the ring's secret or the token")
    expect_no_crash()


def check_rejected_upgrades() -> None:
    expect_rejection(f"{UPGRADE} --set replicas=5", "replicas cannot go from 3 to 5")
    expect_rejection(f"{UPGRADE} --set replicas=1", "replicas cannot go from 3 to 1")
    expect_rejection(f"{UPGRADE} --set backends.service=kubernetes", "is not headless")
    expect_rejection(f"{UPGRADE} --set backends.portName=imaps", "has no port named imaps")
    expect_rejection(f"{UPGRADE} --set backends.tls.caSecret=mail-homing-ring", "has no ca.crt")
    expect_rejection(f"{UPGRADE} --set backends.tls.caSecret=", "mail-tls has no ca.crt")
    expect_rejection(f"{UPGRADE} --set clusterDomain=cluster.locl", "clusterDomain cannot change")
    expect(get("statefulset mail-homing")["spec"]["replicas"] == 3, "a rejected upgrade has changed the replicas")


def check_confinement() -> None:
    """Asks the kernel, not the pod's description."""
    status = shell("kubectl exec mail-homing-0 -- cat /proc/1/status /proc/1/mounts")
    fields = {name: value.split() for name, _, value in (line.partition(":") for line in status.splitlines())}
    expect(fields["Name"] == ["homing"], "Homing is not the pod's first process")
    expect("0" not in fields["Uid"] + fields["Gid"] + fields["Groups"], "the proxy has root's user or group")
    for capabilities in ["CapEff", "CapPrm", "CapBnd"]:
        expect(int(fields[capabilities][0], 16) == 0, f"the proxy has {capabilities} {fields[capabilities]}")
    # Homing sets these itself too. A process that it has not started shows what the container has.
    other = shell("kubectl exec mail-homing-0 -- cat /proc/self/status")
    expect("NoNewPrivs:\t1" in other and "Seccomp:\t2" in other, f"the container is not confined:\n{other}")
    expect_rejection("kubectl exec mail-homing-0 -- touch /tmp/file", "Read-only file system")
    try:
        deliver(pod_addresses(PROXIES)["mail-homing-0"], CLIENT, USERS[0], "stranger")
    except OSError:
        return
    raise Failure("LMTP accepts mail from outside lmtp.allow")


def check_other_values() -> None:
    """The values that no phase runs with: the API server judges their objects, and Homing their configuration."""
    shell("kubectl create priorityclass mail")
    objects = shell(f"helm template other {CHART} {ALL_VALUES} --is-upgrade --skip-tests")
    shell("kubectl create --dry-run=server --validate=strict -f -", objects)
    settings = configuration(render(ALL_VALUES))
    # This pod has no Secret for doveadm or the storage check. Any line will do as a password.
    for folder in ["doveadm", "health"]:
        settings = settings.replace(f"/etc/homing/{folder}/password", "/etc/homing/ring/secret")
    settings = settings.replace("/etc/homing/fence-command", "/usr/bin/true")
    check = "cat > /var/tmp/other.toml && homing check --security -c /var/tmp/other.toml"
    shell(f"kubectl exec -i mail-homing-0 -- sh -c '{check}'", settings)


def secret_value(reference: dict[str, str]) -> str:
    return base64.b64decode(get(f"secret {reference['name']}")["data"][reference["key"]]).decode()


def check_monitoring() -> None:
    """Scrapes as the ServiceMonitor tells Prometheus to."""
    monitor = get("servicemonitor mail-homing")["spec"]
    (endpoint,) = monitor["endpoints"]
    selector = ",".join(f"{label}={value}" for label, value in monitor["selector"]["matchLabels"].items())
    (service,) = get(f"services -l {selector}")["items"]
    expect(service["metadata"]["labels"][monitor["jobLabel"]] == "homing", "the alerts expect another job")
    (port,) = [port["targetPort"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"]]
    tls = ssl.create_default_context(cadata=secret_value(endpoint["tlsConfig"]["ca"]["secret"]))
    token = secret_value(endpoint["authorization"]["credentials"])
    for pod, address in pod_addresses(PROXIES).items():
        plain = socket.create_connection((address, port), CLIENT_TIMEOUT, source_address=(HAPROXY, 0))
        connection = http.client.HTTPConnection(address, port)
        connection.sock = tls.wrap_socket(plain, server_hostname=endpoint["tlsConfig"]["serverName"])
        connection.request("GET", "/metrics", headers={"Authorization": f"Bearer {token}"})
        metrics = connection.getresponse().read().decode()
        connection.close()
        expect("\nhoming_fencing_lease_seconds" in metrics, f"{pod} has no metrics of a fenced proxy: {metrics:.200}")


def check_renewal() -> None:
    """A renewed certificate reaches the clients of every proxy, without a restart."""
    before = pod_addresses(PROXIES)
    issue_certificate("mail-tls", f"IP:{LOAD_BALANCER}")
    # A change of a pod makes the kubelet update its volumes at once, and not within a minute or two.
    shell(f"kubectl annotate pods -l {PROXIES} renewed=yes")
    renewed = Path("mail-tls.crt").read_text()
    wait_until(
        "all proxies show the renewed certificate",
        lambda: all(ssl.get_server_certificate((address, 993)) == renewed for address in before.values()),
    )
    expect(pod_addresses(PROXIES) == before, "the renewal has replaced a pod")


def expect_client_address(directory: Path, user: str, server: str, port: int) -> None:
    judge = Judge(directory / "dovecot")
    try:
        with inbox(user, server, tls=None, port=port):
            sessions = shell(manual.LIST_SESSIONS)
    except CLIENT_ERRORS as error:
        raise Failure(f"no login at {server}: {error!r}") from error
    expect(CLIENT in sessions, f"through {server} the proxy does not see the client's address:\n{sessions}")
    wait_until("a backend has logged the login", lambda: any(stay.user == user for stay in judge.stays()))
    clients = {stay.client for stay in judge.stays() if stay.user == user}
    expect(clients == {CLIENT}, f"through {server} the backend sees {clients}")


def check_addresses(directory: Path) -> None:
    """Both ways of the page: packets that are forwarded, and HAProxy before the Service's node port."""
    expect_client_address(directory, "forwarded@example.org", LOAD_BALANCER, 993)
    (node_port,) = [port["nodePort"] for port in get("service mail-homing")["spec"]["ports"] if port["port"] == 993]
    Path("haproxy.cfg").write_text(f"""
        global
            maxconn 10
        listen imaps
            bind {CLIENT}:9993
            timeout connect 1m
            timeout client 1m
            timeout server 1m
            server node {NODE}:{node_port} source {HAPROXY} send-proxy-v2\n""")
    with subprocess.Popen(["haproxy", "-q", "-f", "haproxy.cfg"]) as haproxy:
        try:
            wait_until("HAProxy listens", lambda: accepts(CLIENT, 9993))
            expect_client_address(directory, "proxied@example.org", CLIENT, 9993)
        finally:
            haproxy.terminate()


def check_at_rest(directory: Path) -> None:
    check_rejected_upgrades()
    check_confinement()
    check_other_values()
    check_monitoring()
    check_addresses(directory)
    check_renewal()
