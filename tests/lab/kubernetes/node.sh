#!/bin/sh
# A Kubernetes of one node. cluster.py runs this as root of a user namespace, in the directory for the node's files.
# That root is an ordinary user of the machine, so the kubelet can change none of its sysctls or control groups.
set -eu

hostname node
mount --make-rshared /
for directory in /run /var/lib /var/log; do
	mount -t tmpfs tmpfs $directory
done
# The pods' logs outlast the node.
mkdir pods /var/log/pods
mount --bind pods /var/log/pods

ip link set lo up
ip link add cni0 type bridge
ip address add 10.244.0.1/24 dev cni0
ip link set cni0 up
# To the test's own namespace, which forwards nothing: the cluster has no way out.
ip address add 192.0.2.1/24 dev uplink
ip link set uplink up
ip route add default via 192.0.2.2
echo 1 >/proc/sys/net/ipv4/ip_forward

openssl genrsa -out accounts.key 2048
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt -subj /CN=api \
	-addext subjectAltName=IP:192.0.2.1,DNS:kubernetes.default.svc
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens
cat >kubeconfig <<EOF
{"apiVersion": "v1", "kind": "Config", "current-context": "test",
 "clusters": [{"name": "test", "cluster": {"server": "https://192.0.2.1:6443", "certificate-authority": "$PWD/api.crt"}}],
 "users": [{"name": "admin", "user": {"token": "$token"}}],
 "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}
EOF
chmod 600 kubeconfig

etcd --data-dir /var/lib/etcd --unsafe-no-fsync --listen-peer-urls http://127.0.0.1:2380 \
	--listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 >etcd.log 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 192.0.2.1 --advertise-address 192.0.2.1 \
	--tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC \
	--service-cluster-ip-range 10.96.0.0/16 --kubelet-preferred-address-types InternalIP \
	--service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
	--service-account-issuer https://192.0.2.1:6443 >api.log 2>&1 &

mkdir cni
cat >cni/10-pods.conflist <<EOF
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "hairpinMode": true,
 "ipam": {"type": "host-local", "routes": [{"dst": "0.0.0.0/0"}],
  "ranges": [[{"subnet": "10.244.0.0/24", "gateway": "10.244.0.1"}]]}}]}
EOF
cat >containerd.toml <<EOF
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:test"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
containerd.snapshotter = "overlayfs"
cni.bin_dir = "$CNI_PLUGINS"
cni.conf_dir = "$PWD/cni"
EOF
containerd -c containerd.toml >containerd.log 2>&1 &
ctr --connect-timeout 2m -n k8s.io images import ../images.tar

for _ in $(seq 90); do
	if kubectl get --raw /readyz; then break; fi
	sleep 2
done
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file api.crt \
	--service-account-private-key-file accounts.key --flex-volume-plugin-dir /var/lib/flex >controllers.log 2>&1 &
kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 >scheduler.log 2>&1 &

cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 192.0.2.1
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
failCgroupV1: false
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volumeplugins
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
EOF
kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip 192.0.2.1 >kubelet.log 2>&1 &

cat >kube-proxy.yaml <<EOF
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
clusterCIDR: 10.244.0.0/16
clientConnection: {kubeconfig: $PWD/kubeconfig}
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
EOF
kube-proxy --config kube-proxy.yaml >kube-proxy.log 2>&1 &

# With the TTL that kubeadm sets. It forwards nothing.
cat >Corefile <<EOF
cluster.local {
  bind 10.244.0.1
  kubernetes cluster.local {
    kubeconfig $PWD/kubeconfig test
    ttl 30
  }
}
EOF
coredns -conf Corefile >coredns.log 2>&1 &

touch started
# This is the node's first process, so all others end with it.
read -r _ || true
