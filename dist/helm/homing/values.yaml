# The values of Homing's chart. The manual has the procedures: docs/guides/kubernetes.md.

# Proxies. An upgrade may change this by one, and the ring needs a command for that.
replicas: 3
# Only a majority may move users, so a partition cannot put a user on two backends. false: the storage tolerates that.
fencing: true

image:
  # Built from dist/oci/Containerfile.
  repository: homing
  # Empty: the chart's appVersion.
  tag: ""
  # "sha256:...". It replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

backends:
  # The headless Service of the backends' StatefulSet.
  service: ""
  # The Service's namespace. Empty: that of the release.
  namespace: ""
  # The name of one of the Service's ports. Its SRV records list the backends.
  portName: imap
  # Further entries of the setting backends, such as "name:imap-1.example.org" or "10.2.0.11". A new entry joins once
  # its checks pass. One that you delete here stays in service until you drain and remove it.
  servers: []
  tls:
    # A backend gets no password without TLS and a valid certificate. false: TLS is used where a backend offers it, and
    # nothing is verified.
    verify: true
    # A Secret with the CA of the backends' certificates in ca.crt. Empty: tls.secretName, or without that the public
    # CAs of the image. An ACME issuer puts no ca.crt there.
    caSecret: ""
    # The name in the certificates of all backends. Empty: each has its own DNS name.
    name: ""

tls:
  # A Secret of type kubernetes.io/tls with the certificate for mail clients. Empty: a self-signed one.
  secretName: ""

# The protocols of the public Service, each at its usual ports.
protocols:
  imap: true
  pop3: false
  submission: false
  managesieve: false

# The public Service.
service:
  type: LoadBalancer
  # Local keeps the clients' addresses.
  externalTrafficPolicy: Local
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # Fixed node ports by name: imap, imaps, pop3, pop3s, submission, submissions, sieve. Kubernetes chooses the others.
  nodePorts: {}
  # The node port at which a load balancer asks whether a node has a proxy. 0: Kubernetes chooses it.
  healthCheckNodePort: 0

proxyProtocol:
  # The networks of load balancers that send a PROXY header. They can claim any client's address.
  trustedNetworks: []

# The ports of the internal Service. A client must pass both lists:
#   allow  its network, which Homing checks
#   from   its pod or namespace, as peers of a NetworkPolicy
lmtp:
  enabled: false
  port: 24
  allow: []
  from: []
# The backends listen at the same port.
quotaStatus:
  enabled: false
  port: 12340
  allow: []
  from: []
# The backends listen at the same port. With tls.secretName, clients must begin with TLS.
doveadm:
  enabled: false
  port: 24245
  allow: []
  from: []
  # A Secret with the backends' doveadm_password in the key "password". The listener requires it. Homing also uses it
  # to end the processes that a moved user has left at a backend, with or without the listener.
  passwordSecret: ""

ring:
  # A Secret with the ring's secret in the key "secret". Empty: the chart makes one, and keeps it across upgrades.
  # Tools that only render the chart, such as Argo CD, need this.
  existingSecret: ""

# Probes, metrics and the dashboard, by HTTPS on port 8443. All but the probes need a token.
http:
  # A Secret with the keys tls.crt, tls.key, ca.crt, tokens (the file of http_tokens) and token (for Prometheus).
  # Empty: the chart makes one, and keeps it across upgrades.
  existingSecret: ""
  # Where the kubelet's probes and Prometheus come from. The node's own address is always allowed.
  allow: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 169.254.0.0/16, "fc00::/7"]
  # Prometheus, as peers of a NetworkPolicy.
  from: []

# For the Prometheus Operator. The labels are those by which it selects these objects.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}
alerts:
  enabled: false
  labels: {}

networkPolicy:
  enabled: true

# Further settings of docs/reference/settings.md, such as {brute_force: slow}. They override those of the chart.
# A rollout of auth_default_domain and the like halts: see docs/guides/kubernetes.md, settings of the whole ring.
settings: {}
# Further tables of the configuration file, such as [[health_check]] or [[tag]], as TOML.
extraConfig: ""

# A health check that logs in and opens INBOX. No other notices lost storage (docs/guides/health-checks.md).
storageCheck:
  # An account with a home for each backend, on the mail volume. Empty: no such check.
  user: ""
  # A Secret with its password in the key "password".
  passwordSecret: ""
  # false: the check only alerts. true: a failure runs the fence command and moves users. That page has the risks.
  failover: false
  # true: for backends without TLS, which also need backends.tls.verify: false.
  plaintext: false

# Stops a failed backend before its users move (docs/guides/nfs.md, The fence command).
fenceCommand:
  # The text of the command, from its #! line on. The programs that it calls must be in the image.
  script: ""
  # A Secret with its credentials. Each key is a file in /etc/homing-fence.
  secretName: ""

# Homing itself never calls the API of Kubernetes. A fence command may.
serviceAccount:
  create: false
  # Empty: the StatefulSet's name with create, otherwise the default account of the namespace.
  name: ""
  annotations: {}
  # Mounts the account's token in the proxies.
  automount: false

hooks:
  # A pod checks the new configuration before an upgrade or a rollback changes anything.
  checkUpgrades: true
  # For that pod and the one of `helm test`, such as to keep out a sidecar that never ends.
  podAnnotations: {}
  podLabels: {}

shutdown:
  # Seconds for which a pod that is being deleted still accepts clients, until load balancers have dropped it.
  delaySeconds: 10
  # Seconds within which its sessions end then, each at an idle moment.
  sessionSeconds: 30

# A volume for each proxy, with the user table and the proxy's vote. Kubernetes cannot change these values later.
persistence:
  size: 1Gi
  # Empty: the default class.
  storageClass: ""

# preferred: proxies share a node only if they must. required: never.
antiAffinity: preferred
# It replaces antiAffinity.
affinity: {}
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""

podDisruptionBudget:
  enabled: true

# Homing fits its threads and its number of sessions to the limits.
resources:
  requests:
    cpu: 100m
    memory: 128Mi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 998
  runAsGroup: 998
  fsGroup: 998
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
  # The mail ports need no capability then. The value applies only within the pod, and every cluster allows it.
  sysctls:
    - name: net.ipv4.ip_unprivileged_port_start
      value: "0"
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# For all objects and pods, but not for selectors or the claims of volumes.
commonLabels: {}
podAnnotations: {}
podLabels: {}
# ${NAME} in settings is replaced by these variables.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# As in a pod. The proxies must still find each other in the cluster's DNS.
dnsPolicy: ""
dnsConfig: {}
clusterDomain: cluster.local
# For clusters with IPv6 or dual stack.
ipv6: false
# Replaces "homing" in names and in the label app.kubernetes.io/name. It must not change after the installation.
nameOverride: ""
# The name of the StatefulSet and the public Service. Empty: RELEASE-homing. It must not change after the installation.
fullnameOverride: ""
