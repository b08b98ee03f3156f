#!/bin/sh
# Installs the last commit by `cargo install --git`, and runs its demo outside the checkout. Such a build has neither
# .cargo/config.toml nor the flags of dist/cargo.py.
set -eu

repository=$(cd "$(dirname "$0")/../../.." && pwd)
commit=$(git -C "$repository" rev-parse HEAD)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM HUP

cd "$work"
${CARGO:-cargo} install --locked --git "file://$repository" --rev "$commit" --root "$work" homing
bin/homing --version
bin/homing demo
echo "tests/lab/packages/from_git.sh: ok"
