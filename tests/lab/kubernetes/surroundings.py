"""What an operator has before the page begins: certificates, Dovecots, and the Prometheus Operator's types."""

from pathlib import Path
from string import Template

import manual
from cluster import LOAD_BALANCER, make_directory
from commands import apply, get, shell
from images import VMAIL_ID

HERE = Path(__file__).parent
# A backend outside the Service of the others.
SPARE = "spare.spare.default.svc.cluster.local"


def issue_certificate(secret: str, names: str) -> None:
    """Creates or renews a Secret without ca.crt, as an ACME issuer does. Its files stay in the working directory."""
    new_key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90"
    shell(f"""
        [ -e ca.crt ] || {new_key} -subj /CN=CA -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt
        {new_key} -subj /CN={secret} -CA ca.crt -CAkey ca.key -keyout {secret}.key -out {secret}.crt \\
            -addext basicConstraints=CA:FALSE -addext 'subjectAltName={names}'
        kubectl create secret generic {secret} --type=kubernetes.io/tls --dry-run=client -o json \\
            --from-file=tls.crt={secret}.crt --from-file=tls.key={secret}.key | kubectl apply -f -
    """)


def start_dovecots(directory: Path) -> None:
    """They share the directory `mail`, and each writes its log to the directory `dovecot`."""
    make_directory(directory / "mail", VMAIL_ID)
    make_directory(directory / "dovecot")
    issue_certificate("dovecot-tls", f"DNS:*.dovecot.default.svc.cluster.local,DNS:{SPARE}")
    settings = (HERE / "dovecot.conf").read_text() + manual.BACKEND_SETTINGS
    shell("kubectl create configmap dovecot --from-file=dovecot.conf=/dev/stdin", settings)
    stateful_set = Template((HERE / "dovecot.yaml").read_text()).safe_substitute(DIRECTORY=directory)
    shell("kubectl apply -f -", f"{manual.BACKEND_SERVICE}---\n{manual.BACKEND_POLICY}---\n{stateful_set}")
    shell("kubectl rollout status statefulset/dovecot")


def start_spare() -> None:
    """Starts the Dovecot SPARE, on the storage of the others."""
    pod = get("statefulset dovecot")["spec"]["template"]["spec"] | {"hostname": "spare", "subdomain": "spare"}
    apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "spare", "labels": {"app": "spare"}}, "spec": pod})
    shell("kubectl create service clusterip spare --clusterip=None --tcp=143")


def define_monitoring_types() -> None:
    """The cluster then stores these objects, and checks none of their fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ["ServiceMonitor", "PrometheusRule"]:
        plural = f"{kind.lower()}s"
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.monitoring.coreos.com"},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
            },
        }
        apply(definition)


def prepare(directory: Path) -> None:
    define_monitoring_types()
    issue_certificate("mail-tls", f"IP:{LOAD_BALANCER}")
    start_dovecots(directory)
