"""The manual's blocks on Kubernetes. The test runs these, so the manual cannot drift from its proof."""

from page_blocks import REPOSITORY, block

DIST = REPOSITORY / "dist"

BACKEND_SERVICE = block("docs/guides/kubernetes.md", "yaml", "kind: Service")
BACKEND_POLICY = block("docs/guides/kubernetes.md", "yaml", "kind: NetworkPolicy")
BACKEND_SETTINGS = block("docs/guides/kubernetes.md", "dovecot-2.4", "login_trusted_networks")

PRODUCTION_VALUES = block("docs/guides/kubernetes.md", "yaml", "secretName")
PROXY_PROTOCOL_VALUES = block("docs/guides/kubernetes.md", "yaml", "trustedNetworks")
MONITORING_VALUES = block("docs/guides/kubernetes.md", "yaml", "serviceMonitor")
# One more line of `settings`. Unlike newer ones, the seccomp profile of Debian's containerd allows io_uring.
WITHOUT_IO_URING = "  io_driver: epoll\n"
# With the defaults each rollout would take three minutes.
SHORT_SHUTDOWN = "shutdown: {delaySeconds: 4, sessionSeconds: 6}\n"
# What an operator has in values.yaml at the end of the page, and those two lines.
VALUES = PRODUCTION_VALUES + WITHOUT_IO_URING + PROXY_PROTOCOL_VALUES + MONITORING_VALUES + SHORT_SHUTDOWN

PUSH_IMAGE = block("docs/guides/kubernetes.md", "bash", "podman push")
IMAGE = PUSH_IMAGE.split()[-1]
INSTALL = block("docs/guides/kubernetes.md", "bash", "helm install")
UPGRADE = block("docs/guides/kubernetes.md", "bash", "-f values.yaml")
LIST_SESSIONS = block("docs/guides/kubernetes.md", "bash", "homing user sessions")
RESTART_PROXIES = block("docs/guides/kubernetes.md", "bash", "restart statefulset/mail-homing")
RESTART_BACKENDS = block("docs/guides/kubernetes.md", "bash", "restart statefulset/dovecot")
ADD_PROXY = block("docs/guides/kubernetes.md", "bash", "proxy add")
REMOVE_PROXY = block("docs/guides/kubernetes.md", "bash", "proxy remove")
ADD_BACKEND = block("docs/guides/kubernetes.md", "bash", "--replicas=3")
REMOVE_BACKEND = block("docs/guides/kubernetes.md", "bash", "backend drain")
ADD_BACKEND_AGAIN = block("docs/guides/kubernetes.md", "bash", "backend add")
ROLL_BACK = block("docs/guides/kubernetes.md", "bash", "helm rollback")
REPLACE_PROXIES = block("docs/guides/kubernetes.md", "bash", "delete pod -l")
UNINSTALL = block("docs/guides/kubernetes.md", "bash", "helm uninstall")
DELETE_STATE = block("docs/guides/kubernetes.md", "bash", "delete pvc -l")
COMPOSE = block("docs/guides/containers.md", "bash", "docker compose up")

COPY_SECRETS = block("docs/guides/kubernetes.md", "bash", "kubectl get secret")
OWN_SECRETS_VALUES = block("docs/guides/kubernetes.md", "yaml", "existingSecret")
FENCE_VALUES = block("docs/guides/kubernetes.md", "yaml", "fenceCommand")
ALLOW_FENCING = block("docs/guides/kubernetes.md", "bash", "create role")
