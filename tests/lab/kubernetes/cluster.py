"""Starts the node, and supplies what a cloud would: volumes, a load balancer's address, and a network around it."""

import glob
import json
import os
import shutil
import subprocess
from pathlib import Path

import images
from commands import apply, attempt, get, shell
from parts.waiting import expect
from patience import PATIENCE, wait_until

INSTALLED = Path("/var/cache/homing/kubernetes")
# The machine's user and group that are root of the node. The node has 65536 numbers from there on.
NODE_ROOT = 300000
NODE = "192.0.2.1"
LOAD_BALANCER = "203.0.113.10"
# The addresses of the test's own namespace. The MTA is a pod on another node. Connections come from the first.
CLIENT = "198.51.100.7"
MTA = "10.244.1.5"
HAPROXY = "10.4.0.2"
# For the proxies' claims. The volume of a deleted claim is not used again.
VOLUMES = 16


def use_programs(directory: Path) -> None:
    """Replaces the environment, so that no program finds the developer's own cluster or a web proxy."""
    debian = INSTALLED / "debian"
    os.environ.clear()
    os.environ["PATH"] = f"{INSTALLED}/conda/bin:{debian}/usr/bin:{debian}/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
    os.environ["HOME"] = str(directory / "home")
    os.environ["KUBECONFIG"] = str(directory / "node/kubeconfig")


def make_directory(path: Path, owner: int = 0) -> Path:
    """The owner is a user of the node."""
    path.mkdir()
    os.chown(path, NODE_ROOT + owner, NODE_ROOT + owner)
    return path


class Node:
    """The one node of the cluster. It ends with the test's namespace of processes at the latest."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._process = start_node(directory)

    def start(self, programs: images.Programs) -> None:
        """Returns when pods can be created."""
        archive = self._directory / "images.tar"
        images.write(archive, programs)
        assert self._process.stdin is not None
        self._process.stdin.write(b"\n")
        self._process.stdin.flush()
        wait_until("the node has started", self._has_started)
        archive.unlink()
        is_usable = "kubectl get serviceaccount default && kubectl wait --for=condition=Ready node/node"
        wait_until("the node is ready", lambda: attempt(is_usable).returncode == 0)
        add_volumes(self._directory)

    def stop(self) -> None:
        """Closes the node's input, and returns when all its processes have ended."""
        self._process.communicate(timeout=PATIENCE)

    def _has_started(self) -> bool:
        expect(self._process.poll() is None, f"the node has ended: see {self._directory}/node.log")
        return (self._directory / "node/started").exists()


def start_node(directory: Path) -> subprocess.Popen[bytes]:
    """Makes the namespaces, with their users and their link. node.sh begins after a line on its input."""
    files = make_directory(directory / "node")
    script = shutil.copy(Path(__file__).with_name("node.sh"), directory)
    debian = INSTALLED / "debian"
    libraries = ":".join(str(path) for path in [*debian.glob("usr/lib/*-linux-gnu"), *debian.glob("lib/*-linux-gnu")])
    rest = f"read -r _ && exec unshare --mount --pid --uts --ipc --fork --mount-proc sh {script}"
    with (directory / "node.log").open("wb") as log:
        node = subprocess.Popen(
            ["unshare", "--user", "--net", "sh", "-c", rest],
            user=NODE_ROOT,
            group=NODE_ROOT,
            extra_groups=[],
            cwd=files,
            env=os.environ | {"HOME": str(files), "LD_LIBRARY_PATH": libraries, "CNI_PLUGINS": f"{debian}/usr/lib/cni"},
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
        )
    process = Path(f"/proc/{node.pid}")
    wait_until("the node has its namespaces", lambda: not (process / "ns/net").samefile("/proc/self/ns/net"))
    for table in ["uid_map", "gid_map"]:
        (process / table).write_text(f"0 {NODE_ROOT} 65536")
    shell(f"""
        echo 0 > /proc/sys/net/ipv4/ip_forward
        ip link set lo up
        ip link add node type veth peer name uplink netns {node.pid}
        for address in 192.0.2.2/24 {CLIENT} {MTA} {HAPROXY}; do ip address add $address dev node; done
        ip link set node up
        ip route add default via {NODE} src {CLIENT}
    """)
    return node


def add_volumes(directory: Path) -> None:
    """A default storage class. Its volumes are `local`, since the kubelet applies no fsGroup to a hostPath."""
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    on_the_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}]}
    volumes = [
        {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": f"volume-{number}"},
            "spec": {
                "storageClassName": "local",
                "capacity": {"storage": "1Gi"},
                "accessModes": ["ReadWriteOnce"],
                "local": {"path": str(make_directory(directory / f"volume-{number}"))},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_the_node]}},
            },
        }
        for number in range(VOLUMES)
    ]
    apply(storage_class, *volumes)


def assign_load_balancer(service: str) -> None:
    """As MetalLB does: packets for the address arrive at the node unchanged, and kube-proxy passes them on."""
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": LOAD_BALANCER}]}}})
    shell(f"kubectl patch service {service} --subresource=status --type=merge -p '{status}'")


def pod_addresses(selector: str) -> dict[str, str]:
    """By the names of the pods."""
    return {pod["metadata"]["name"]: pod["status"].get("podIP") for pod in get(f"pods -l {selector}")["items"]}


def keep_logs(directory: Path) -> None:
    """Links the pods' logs into `logs`, since the kubelet deletes them with their pods."""
    # Path.glob fails at a directory that is deleted meanwhile.
    for log in map(Path, glob.glob(f"{directory}/node/pods/*/*/*.log")):
        kept = directory / "logs" / f"{log.parents[1].name}.{log.name}"
        try:
            kept.hardlink_to(log)
        except (FileExistsError, FileNotFoundError):
            continue
