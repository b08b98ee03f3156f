# What a developer and CI run. `make test` installs what the tests need when it is root, and says
# what to install when it is not.

CARGO ?= cargo
# For the program of packages: it keeps the directories of this machine out.
PACKAGE_CARGO = CARGO="$(CARGO)" python3 dist/cargo.py
# Runs a command with the compilers for ARCH.
FOR_ARCH = $(if $(filter arm64,$(ARCH)),sh dist/for-arm64.sh,$(if $(ARCH),$(error ARCH may only be arm64)))
# Where tests/setup.sh puts cargo-nextest and cargo-deny, if the machine has none.
export PATH := /var/cache/homing/tools/bin:$(PATH)
# Proxies of tests and benches leave this machine's /run/homing/admin alone. For cargo, .cargo/config.toml does that.
export HOMING_ADMIN_SOCKET :=
# Which tests, by .config/nextest.toml: default, or all.
TESTS ?= default
# Suites that run whole processes of Homing.
PROCESSES = abuse admin chaos cli dovecot_service e2e health http keeper mail names native released ring ring_io takeover
# `make test` repeats by epoll what depends on the driver: the relay, its limits, and the handover of sockets.
# The proxy's tests with real Dovecots name both drivers themselves.
BY_DRIVER = abuse|after_login|backend_queue|balancers|carry_over|crowded|doveadm|fatal_alerts|half_close|handover|limits|listeners|lmtp|lmtp_volume|memory|orderly_close|protocols|routed_tls|sandbox|sessions|storms|threads|tls_records|upgrade
PROXY_SUITES = binary(mail) & test(/^($(BY_DRIVER))::/) | test(proxies::moves::) | test(proxies::dead_connections::)
# Seconds for each fuzz target.
SECONDS ?= 60
# Inputs for each property test.
CASES ?= 5000
# Seeds of the simulator.
SEEDS ?= 10000
# Of the chaos: seconds, and the seed of what goes wrong.
CHAOS ?= 600
SEED ?= 1
# Mails that Postfix delivers, at least.
MAILS ?= 10000
# Of the soak.
MINUTES ?= 60
# Of the benches: rounds in which all targets take turns, and the niceness of what is measured.
ROUNDS ?= 10
NICE ?= 0

.PHONY: all test test-real-time test-all test-released test-newest test-other-servers test-deliveries test-migration test-upgrades test-user-map test-brute-force test-parsers test-imaptest test-thunderbird test-nfs test-kubernetes test-platforms test-epoll test-properties unit lint lint-scripts deny advisories sim sim-digests sim-size chaos old-program fuzz bench bench-counts bench-proxy bench-storm bench-sessions bench-scale bench-long-link bench-migration soak pictures demo screenshots site release release-check release-test deb rpm reproducible oci package-test image-test install-test

all:
	$(CARGO) build --release --workspace

# The simulator only computes, and most other tests wait. So it runs beside them, on what they leave of the cores.
test:
	sh tests/setup.sh
	sh tests/with_idle_job.sh "$(CARGO) test --profile sim -p homing-core --test sim" $(MAKE) test-real-time

test-real-time:
	CARGO="$(CARGO)" sh tests/run.sh --profile $(TESTS)
	CARGO="$(CARGO)" tests/without_io_uring.py sh tests/run.sh --profile $(TESTS) -E '$(PROXY_SUITES)'
	$(CARGO) test --workspace --doc

# What CI has no time for: the controls with Dovecot's own director, fuzzing, and what the README promises.
test-all: lint deny old-program
	$(MAKE) test TESTS=all
	$(MAKE) test-epoll test-deliveries test-migration test-upgrades package-test image-test fuzz
	$(MAKE) test-brute-force HOMING=$(or $(CARGO_TARGET_DIR),target)/release/homing ONLY=a_million::
	$(PACKAGE_CARGO) run --release -- demo --logins 200000

# Today's program and package beside those of the newest release, which is built from git. Needs root.
test-released:
	sh tests/released.sh

# The end-to-end tests with the newest Dovecot, of Debian's unstable branch. Needs root.
test-newest:
	sh tests/newest.sh

# LMTP at full size: messages of 250 MB, 500 connections, and Postfix's mails under moves, upgrades and kills. Needs root.
test-deliveries:
	sh tests/setup.sh
	HOMING_FULL_SIZE=1 $(CARGO) test --workspace --test mail -- --nocapture --test-threads 1 lmtp_volume::
	HOMING_MAILS=$(MAILS) $(CARGO) test --workspace --test chaos -- --nocapture deliveries::

# 200 users migrate from Dovecot 2.3 to 2.4 and back under load, with kills. Needs root.
test-migration:
	sh tests/setup.sh
	HOMING_FULL_SIZE=1 $(CARGO) test --workspace --test e2e -- --nocapture migration::users_migrate

# The length of a migration's suspension, beside dsync's own second pass. Needs root.
bench-migration:
	sh tests/setup.sh
	HOMING_ROUNDS=20 $(CARGO) test --workspace --test e2e -- --nocapture migration::suspension

# Ten upgrades in a row under 5,000 sessions, by both drivers. Needs root.
test-upgrades:
	HOMING_FULL_SIZE=1 $(CARGO) test --workspace --test mail -- handover::ten_upgrades
	HOMING_FULL_SIZE=1 tests/without_io_uring.py $(CARGO) test --workspace --test mail -- handover::ten_upgrades

# A user map of 10 million users: its memory, and logins while it is read.
test-user-map:
	HOMING_FULL_SIZE=1 $(CARGO) test --workspace --test mail -- --nocapture user_map::a_large_map
	HOMING_FULL_SIZE=1 $(CARGO) test --workspace --test mail -- --nocapture home_records::a_proxy_that_joins

# The release build with 10,000 users at one address, and under wrong passwords from a million addresses. Needs root.
# One of them: make test-brute-force ONLY=a_million::. With another program: make test-brute-force HOMING=PROGRAM
test-brute-force:
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	HOMING_FULL_SIZE=1 HOMING=$(abspath $(or $(HOMING),target/release/homing)) $(CARGO) test --workspace --test mail -- \
	    --nocapture --test-threads 1 $(or $(ONLY),shared_address:: a_million::)

# LMTP, doveadm and quota-status at the usual sizes and at ten times these: CPU time and memory of the release build.
# With another program: make test-parsers HOMING=PROGRAM
test-parsers:
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	HOMING_FULL_SIZE=1 HOMING=$(abspath $(or $(HOMING),target/release/homing)) $(CARGO) test --workspace --test mail -- \
	    --nocapture --test-threads 1 parser_volume::

# The mail proxy before Cyrus IMAP and Courier, and behind Exim. Needs root.
# With another program: make test-other-servers HOMING=PROGRAM
test-other-servers:
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/other_servers.py

# Dovecot's imaptest and mbsync through upgrades of the mail proxy, ten minutes. Needs root and the program:
# make test-imaptest IMAPTEST=PROGRAM
test-imaptest:
	$(CARGO) build --workspace --bin homing
	tests/watch_sandbox.sh tests/imaptest.py $(IMAPTEST) 600

# Real Thunderbird under Xvfb, through a move and an upgrade: two minutes. Needs root.
# With another program: make test-thunderbird HOMING=PROGRAM
test-thunderbird:
	sh tests/setup.sh thunderbird
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/thunderbird.py

# Moves, drains, upgrades and failovers before two Dovecots on real NFS, in emulated machines: 15 minutes. Needs root.
# Some cases: make test-nfs ONLY="control moves". With another program: make test-nfs HOMING=PROGRAM
test-nfs:
	sh tests/setup.sh nfs
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/nfs/run.py $(ONLY)

# The Helm chart and the compose file on a real Kubernetes, before Dovecots in pods: ten minutes. Needs root.
# Some phases: make test-kubernetes ONLY="chart rollout". With another program: make test-kubernetes HOMING=PROGRAM
test-kubernetes:
	sh tests/setup.sh kubernetes
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/kubernetes/run.py $(ONLY)

# The proxy in guests with Linux 5.10, 6.1 and 6.12, on arm64, and with 16 CPUs. Needs root, and micromamba for arm64's Rust.
# Some of them: make test-platforms ONLY="5.10 16-cpus"
test-platforms:
	sh tests/setup.sh
	sh tests/guests/setup.sh bullseye-amd64 bookworm-amd64 trixie-amd64 bookworm-arm64
	$(CARGO) build --workspace --bin homing
	$(if $(filter arm64,$(or $(ONLY),arm64)),sh dist/for-arm64.sh cargo build --bin homing)
	tests/guests/platforms.py $(ONLY)

# Tests of whole processes with io_uring denied, as in a container: epoll serves. Needs root.
test-epoll:
	sh tests/setup.sh
	CARGO="$(CARGO)" tests/without_io_uring.py sh tests/run.sh --profile $(TESTS) $(PROCESSES:%=--test %)

# The property tests of the libraries with new inputs, and more of them: make test-properties CASES=100000
test-properties:
	PROPTEST_RNG_SEED=$$(date +%s | tee /dev/stderr) PROPTEST_CASES=$(CASES) CARGO="$(CARGO)" sh tests/run.sh --lib

# Tests that need no other program, after a change: make unit ONLY=moves. Each needs a process of its own, which
# cargo-nextest gives it.
unit:
	command -v cargo-nextest >/dev/null || $(CARGO) install --locked cargo-nextest
	$(CARGO) nextest run --workspace --lib $(ONLY)

lint:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings
	$(CARGO) clippy --workspace --test sim -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps
	$(CARGO) fmt --manifest-path tests/fuzz/Cargo.toml --check
	$(CARGO) clippy --manifest-path tests/fuzz/Cargo.toml --target-dir $(or $(CARGO_TARGET_DIR),target) -- -D warnings
	$(MAKE) lint-scripts
	if command -v helm >/dev/null; then helm lint --strict dist/helm/homing --set backends.service=dovecot; fi

# shellcheck, ruff and mypy, on all scripts but those of tests/lint/exempt.txt.
lint-scripts:
	sh tests/setup.sh linters
	PATH="/var/cache/homing/linters/bin:$$PATH" python3 tests/lint/scripts.py

# Licences, duplicate versions and sources, of all crates of the workspace.
deny:
	sh tests/setup.sh tools
	$(CARGO) deny --workspace check bans licenses sources

# The dependencies against RustSec's advisories. It fails where their database cannot be fetched.
advisories:
	sh tests/setup.sh tools
	@$(CARGO) deny fetch db || { \
	    echo "make advisories: nothing was checked: RustSec's database cannot be fetched." \
	        "Allow git to reach GitHub, or name a mirror (SECURITY.md)." >&2; exit 1; }
	$(CARGO) deny --workspace check advisories

# Simulated rings of directors, with all checks: half an hour. tests/sim/README.md says how to run one seed.
sim:
	HOMING_SIM_SEEDS=$(SEEDS) $(CARGO) test --profile long-sim -p homing-core --test sim -- --nocapture seeds

# Records a digest of all that the simulated directors write and log, for 1,000 seeds of each kind. It fails if one
# differs from the committed one.
sim-digests:
	HOMING_SIM_DIGESTS=$(CURDIR)/tests/golden/sim $(MAKE) sim SEEDS=1000
	git diff --exit-code --stat tests/golden/sim

# What rings of 2 to 30 directors cost, simulated.
sim-size:
	$(CARGO) test --profile sim -p homing-core --test sim -- --nocapture size::

# Directors, and proxies with and without fencing, under everything that goes wrong in a machine room, for a while:
# make chaos CHAOS=3600 SEED=7. The tests of the kernel's timeouts beside them take ten minutes. Needs root.
chaos: old-program
	sh tests/setup.sh
	HOMING_CHAOS_SECONDS=$(CHAOS) HOMING_CHAOS_SEED=$(SEED) $(CARGO) test --workspace --test chaos -- \
	    --nocapture --test-threads 5 nobody_is random_faults:: seven_minutes:: sick_proxy:: control::

# The last release without fencing, for the rollback of `make chaos`. It is built from git, once.
# With another program: make chaos HOMING_CHAOS_OLD_PROGRAM=/absolute/path
old-program:
	$(if $(HOMING_CHAOS_OLD_PROGRAM),,CARGO="$(CARGO)" sh tests/build_release.sh 03245d18)

fuzz:
	sh tests/fuzz/run.sh $(SECONDS)

# Writes benches/results.md: an hour, root, two CPUs with nothing else to do.
# Where they have: make bench NICE=-10. One part again: benches/bench.py --part "Beside Dovecot"
bench:
	sh tests/setup.sh
	$(CARGO) build --release --workspace
	python3 benches/bench.py --rounds $(ROUNDS) --nice $(NICE)

# Instructions and system calls of a login, an exchange and a lookup, and the memory of an idle session: a minute or
# two, also on a busy machine. It fails if one is over 3 % above the record in benches/results.md.
# Write that record: make bench-counts RECORD=1. Any two builds: make bench-counts HOMING=PROGRAM BESIDE=PROGRAM
bench-counts:
	sh tests/setup.sh counts
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	python3 benches/counts.py --homing "$(or $(HOMING),target/release/homing)" $(if $(BESIDE),--beside "$(BESIDE)") \
	    $(if $(RECORD),--record) $(if $(ONLY),--only "$(ONLY)")

# Mail proxies side by side, into benches/results.md: ten minutes, root, two CPUs with nothing else to do.
# Homing on one CPU and on two alone, in two minutes: make bench-proxy ONLY=cores ROUNDS=20
# LMTP beside Dovecot alone, in a minute: make bench-proxy ONLY=deliver
# TLS to the backends, uploads, fencing and a mixed day: make bench-proxy ONLY=site
# The time that a proxy adds to a login at a real Dovecot: make bench-proxy ONLY=delay
# What 9,000 sessions notice of an upgrade, in two minutes: make bench-proxy ONLY=upgrade
bench-proxy:
	sh tests/setup.sh
	$(CARGO) build --release --workspace
	$(CARGO) build --release -p loadgen --example mail_proxies --example uring_relay
	python3 benches/proxies.py --rounds $(ROUNDS) $(if $(ONLY),--only "$(ONLY)")

# Storms of logins and of handshakes, into benches/results.md: a minute, root, two CPUs with nothing else to do.
# Beside another build, and only printed: make bench-storm BESIDE=PROGRAM
bench-storm:
	$(CARGO) build --release --workspace
	$(CARGO) build --release -p loadgen --example mail_proxies
	python3 benches/storms.py $(if $(BESIDE),--beside "$(BESIDE)")

# A million idle sessions beside 100,000, on a driver in memory, into benches/results.md: six minutes, 2 GB.
# Their memory alone, with TLS, in three minutes: make bench-sessions ONLY=memory
bench-sessions:
	$(CARGO) build --release --workspace --example homing_in_memory
	python3 benches/sessions.py $(if $(ONLY),--only "$(ONLY)")

# Real sessions in a guest, idle and through an upgrade, a drain and a stop, into benches/results.md: an hour, root, 8 GB.
# On a larger machine: make bench-scale SESSIONS=1000000
bench-scale:
	sh tests/guests/setup.sh bookworm-amd64
	$(CARGO) build --release --workspace
	$(CARGO) build --release -p loadgen --example mail_proxies
	python3 benches/scale.py $(if $(SESSIONS),--sessions $(SESSIONS))

# One session over a link with a round trip of 50 ms, into benches/results.md: two minutes, root, two CPUs.
# Beside another build, whose figures are only printed: make bench-long-link BESIDE=PROGRAM
bench-long-link:
	$(CARGO) build --release --workspace
	python3 benches/long_link.py --rounds $(ROUNDS) $(if $(BESIDE),--beside "$(BESIDE)")

# An hour at half load: memory and descriptors must stay as they are. Another time: make soak MINUTES=10
soak:
	$(CARGO) build --release --workspace
	python3 benches/soak.py --minutes $(MINUTES)

# Pictures of latency, in target/pictures; needs root. On a machine with other work: make pictures PICTURES="--nice -20"
pictures:
	sh tests/setup.sh
	$(CARGO) build --release --workspace
	python3 benches/pictures.py $(PICTURES)

demo:
	$(CARGO) run --release -- demo

# The pictures of docs/operate/monitoring.md, taken of a running ring by the test of the page.
screenshots:
	HOMING_SCREENSHOTS=$(CURDIR)/docs/images $(CARGO) test --test http -- page:: proxies::

# The manual as a searchable site, with its links checked. Open target/site/index.html.
site:
	python3 dist/manual.py target/site

# All files of a release, with their checksums, in target/homing-VERSION. It needs what `deb` and `rpm` do, podman and helm.
release:
	sh dist/release.sh --check
	$(MAKE) deb rpm
	sh dist/release.sh

# All that must pass before a release: about five hours. Needs root, micromamba, and GitHub for the advisories.
release-check:
	$(MAKE) advisories test-all test-released test-other-servers test-thunderbird test-nfs test-kubernetes test-platforms
	$(MAKE) chaos sim-digests bench-counts reproducible install-test release-test

# `make release` with base images that are made here, and a check of its files. Needs root, and micromamba for helm.
release-test:
	sh tests/setup.sh
	sh tests/setup.sh kubernetes
	$(MAKE) deb rpm
	PATH="/var/cache/homing/kubernetes/conda/bin:$$PATH" sh tests/packages/oci.sh release

# Packages, in target/packages. They need Python; `deb` debhelper, `rpm` rpm, `oci` one of podman, buildah and docker.
# On amd64 for arm64, in target/packages too: make deb ARCH=arm64. That needs root, and micromamba for its Rust.
deb rpm:
	$(FOR_ARCH) env $(PACKAGE_CARGO) build --release --locked --bin homing
	$(FOR_ARCH) sh dist/package.sh $@

# The program and both packages, built twice in different directories, must have the same bytes: twelve minutes.
reproducible:
	sh tests/packages/reproducible.sh

oci:
	for tool in podman buildah docker; do \
	    command -v $$tool >/dev/null && exec $$tool build -f dist/oci/Containerfile -t homing \
	        --build-arg HOMING_COMMIT="$$(git rev-parse HEAD | cut -c 1-8)" .; \
	done; echo 'make oci: podman, buildah or docker is needed' >&2; exit 1

# Both packages: the deb on fresh Debians under a real systemd, the rpm unpacked. Needs root.
package-test: deb rpm
	sh tests/setup.sh
	/var/cache/homing/cyclonedx/bin/python tests/packages/sbom.py target/packages/homing_*.deb
	sh tests/packages/run.sh target/packages/homing_*.deb
	sh tests/packages/rpm.sh target/packages/homing-*.rpm

# The last commit, installed by `cargo install --git`, and its demo. It compiles everything.
install-test:
	CARGO="$(CARGO)" sh tests/packages/from_git.sh

# The container image, built and started without a container engine. Needs root.
image-test:
	$(PACKAGE_CARGO) build --release --locked --bin homing
	sh tests/setup.sh
	sh tests/packages/oci.sh
