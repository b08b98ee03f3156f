#!/bin/bash
# `helm test`: test.sh REPLICAS READY-SERVICE PUBLIC-SERVICE PORT...
# All proxies must be ready. Each of them, and the public Service, must greet at each port.
set -u
replicas=$1
ready_service=$2
public_service=$3
shift 3

# Cluster DNS caches a response for 30 s.
while :; do
    mapfile -t proxies < <(getent ahosts "$ready_service" | cut -d ' ' -f 1 | sort -u)
    if ((${#proxies[@]} == replicas || SECONDS > 35)); then break; fi
    sleep 1
done
echo "${#proxies[@]} of $replicas proxies are ready"
if ((${#proxies[@]} != replicas)); then
    echo "FAILED: see the logs of the other pods, and 'homing status' in a ready one"
    exit 1
fi

status=0
for host in "$public_service" "${proxies[@]}"; do
    for port in "$@"; do
        greeting=$(timeout 10 bash -c "head -n 1 </dev/tcp/$host/$port" 2>&1)
        case $greeting in
        '* OK'* | '+OK'* | 220* | '"'*) echo "$host greets at port $port" ;;
        *)
            echo "FAILED: $host does not greet at port $port: ${greeting:-no response}"
            status=1
            ;;
        esac
    done
done
exit $status
