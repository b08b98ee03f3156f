#!/bin/sh
# Runs a test as a user without root, as the README's readers do. `make test` makes this cargo's runner:
#
#   tests/without_root.sh TEST ARGUMENT...
#
# Needs root to become that user. The files of the checkout must be readable by all, but the way to them may be closed.
set -eu

[ "$1" = inside ] || exec unshare --mount sh "$0" inside "$@"
shift

# No account has this number.
user=61234
checkout=$(realpath "$(dirname "$0")/..")

# In this mount namespace an open folder with only the checkout covers the topmost closed one, such as /root.
closed=
above=$checkout
while [ -n "$above" ]; do
    [ -n "$(find "$above" -maxdepth 0 -perm -o=rx)" ] || closed=$above
    above=${above%/*}
done
if [ -n "$closed" ]; then
    here=$(pwd -P)
    cd "$checkout"
    mount -t tmpfs -o mode=755 open "$closed"
    (umask 022 && mkdir -p "$checkout")
    for entry in * .[!.]*; do
        if [ -d "$entry" ]; then mkdir "$checkout/$entry"; else touch "$checkout/$entry"; fi
        mount --no-canonicalize --rbind "$entry" "$checkout/$entry"
    done
    cd "$here"
fi

exec setpriv --reuid "$user" --regid "$user" --clear-groups \
    env HOME=/nonexistent PATH=/usr/bin:/bin "$checkout/tests/watch_sandbox.sh" "$@"
