#!/bin/sh
# The packages' build, with the idle sleep of Linux before 6.15: benches/proxies.py --beside benches/older_kernel.sh
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
cc -O2 -shared -fPIC -o "$root/target/older_kernel.so" "$root/benches/older_kernel.c"
LD_PRELOAD=$root/target/older_kernel.so exec "$root/target/dist/homing" "$@"
