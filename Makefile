# What a developer and CI run. `make help` lists the targets: it prints the lines with two hash signs.
# Those that need root install what they need, on Debian 12.

CARGO ?= cargo
# For the program of packages: it keeps the directories of this machine out.
PACKAGE_CARGO = CARGO="$(CARGO)" python3 dist/cargo.py
# Cargo's profile for packages, and for the tests of the optimised program. `release` is built sooner.
export HOMING_PROFILE ?= dist
PACKAGE_BUILD = $(PACKAGE_CARGO) build --profile $(HOMING_PROFILE) --locked -p homing -p loadgen --bin homing --bin loadgen
# What the benches of the mail proxy measure, and their load.
DIST_BUILD = $(PACKAGE_CARGO) build --profile dist --locked
LOAD_BUILD = $(CARGO) build --release -p loadgen --bin loadgen --example mail_proxies
# Runs a command with the compilers for ARCH.
FOR_ARCH = $(if $(filter arm64,$(ARCH)),sh dist/for-arm64.sh,$(if $(ARCH),$(error ARCH may only be arm64)))
# Where tests/setup.sh puts cargo-nextest and cargo-deny, if the machine has none.
export PATH := /var/cache/homing/tools/bin:$(PATH)
# Proxies of tests and benches leave this machine's /run/homing/admin and /var/lib/homing alone. For cargo,
# .cargo/config.toml does that.
export HOMING_ADMIN_SOCKET :=
export STATE_DIRECTORY :=
CLIPPY = $(CARGO) clippy --workspace --features interop --all-targets --test beside --test generator_interop
# The only dependency of the fuzz targets that the workspace lacks.
CHECK_LIBFUZZER = $(CARGO) check --manifest-path tests/fuzz/Cargo.toml --package libfuzzer-sys \
    --target-dir $(or $(CARGO_TARGET_DIR),target)
# Some tests of tests/main.rs, by their names.
INTEGRATION = $(CARGO) test --workspace --features interop --test integration --
# Cargo builds loadgen, which some tests start, only with a test of its own package.
NEXTEST = env CARGO="$(CARGO)" sh tests/run.sh --test integration --test generator_interop
# Sets the shell's variable `selected` to a filter: all tests but those that tests/selection.txt leaves to test-all.
SELECT = selected=$$($(INTEGRATION) --list | tests/selection.py)
# The tests that `cargo test --workspace` lacks.
INTEROP = (test(/(^|::)interop::/) | binary(generator_interop))
# Those that check more as root.
AS_ROOT = test(/^process::(daemon::(sandbox|threads|table_keys|state)::|demo::a_kill_after_)/)
# What depends on the driver: the relay, its limits, and the transfer of sockets in an upgrade.
BY_DRIVER = test(/^process::(sessions::(half_close|orderly_close|kicks)|limits::(hostile_peers|silent_clients|login_storms))::/) \
    | test(/^process::(upgrade::(sessions|unmovable_sessions)|lmtp::delivery|tls::fatal_alerts|daemon::sandbox)::/) \
    | test(/^process::login::(after_login|backend_queue|load_balancers|protocols)::/) \
    | test(/^interop::(tls::records|daemon::listeners)::|::moves::an_ordinary_close_/)
# What the optimiser could break: the allocator, the drivers, the sandbox, TLS records and the values of an upgrade.
OPTIMISED = test(/^process::(upgrade::sessions::ten_upgrades|tls::fatal_alerts|limits::hostile_peers|lookups::(garbage|secrets))/) \
    | test(/^process::(login::protocols|lmtp::delivery|ring::placement|sessions::orderly_close|daemon::uptime)::/) \
    | test(/^process::upgrade::(in_ring::.*_outlast_upgrades$$|lookups::load::)|^interop::(tls::(policy|tickets)|login::tags)::/)
# These take long, most of it in waiting, so neither test-driver nor test-optimised repeats them.
WAITING = test(/::lmtp::delivery::a_(fenced_proxy|proxy_that_stood_still)_|::a_backend_that_lies_|::one_that_hides_its_/) \
    | test(/::half_close::interop::|::a_session_keeps_the_place_|::upgrade::sessions::if_the_(old|new)_process_dies_/)
# Gives tests the optimised build of the program.
RELEASE_RUNNER = target.'cfg(target_os = \"linux\")'.runner = 'tests/with_release_build.sh'
# Gives tests a user without root.
USER_RUNNER = target.'cfg(target_os = \"linux\")'.runner = 'tests/without_root.sh'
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
# Of the benches: rounds in which all targets take turns, and the niceness of what is measured.
ROUNDS ?= 10
NICE ?= 0

.PHONY: all help demo unit test test-interop test-driver test-optimised lint lint-release doc lint-scripts deny test-all test-epoll test-properties fuzz sim sim-digests sim-size chaos test-deliveries test-migration test-migration-sites test-migration-load test-upgrades test-user-map test-brute-force test-parsers test-newcomer test-oldest-rust test-released test-newest test-other-servers test-imaptest test-thunderbird test-nfs test-ordinary-days test-director-guide test-ansible test-kubernetes test-platforms bench bench-counts bench-proxy bench-storm bench-threads bench-day bench-loadgen bench-certificates bench-sessions bench-scale bench-long-link bench-recovery bench-migration screenshots site pgo optimised deb rpm oci package-test image-test install-test reproducible advisories release release-test release-check periodic-check

## Every day

all: ## the release build, with the load generator
	$(CARGO) build --release --workspace

help: ## this list
	@awk -F ':.*## ' '/^## / { printf "\n%s\n", substr($$0, 4) } /^[a-z-]+:.*## / { printf "  %-20s%s\n", $$1, $$2 }' Makefile

demo: ## the tour of three proxies
	$(CARGO) run --release -- demo

unit: ## the unit tests; some of them by ONLY=moves
	$(CARGO) test --workspace --lib $(ONLY)

lint: ## rustfmt, clippy and the linters of scripts
	$(CARGO) fmt --all --check
	$(CLIPPY) -- -D warnings
	$(CARGO) fmt --manifest-path tests/fuzz/Cargo.toml --check
	{ $(CHECK_LIBFUZZER) --message-format json && $(CLIPPY) --message-format json -- -D warnings; } \
	    | tests/lint/fuzz_targets.py
	$(MAKE) lint-scripts
	if command -v helm >/dev/null; then helm lint --strict dist/helm/homing --set backends.service=dovecot; fi

# With one test among the targets all crates have the features of the other builds.
lint-release: ## clippy on the libraries as a release build has them, without the code for tests
	$(CARGO) clippy --workspace --features interop --lib --test tidy -- -D warnings -C debug-assertions=off

doc: ## the code's documentation, in target/doc; fails at a broken link
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps

lint-scripts: ## shellcheck, ruff and mypy, on all scripts but those of tests/lint/exempt.txt
	sh tests/setup.sh linters
	PATH="/var/cache/homing/linters/bin:$$PATH" python3 tests/lint/scripts.py

## The tests of a change, as root

test: ## cargo test --workspace as a user without root, then test-interop and test-driver
	$(CARGO) --config "$(USER_RUNNER)" test --workspace --no-fail-fast
	$(MAKE) test-interop test-driver

# Only as root can the relay's tests count on io_uring.
test-interop: ## the tests with Dovecot 2.3 and 2.4, Postfix, clients and the browser, and others that need root
	sh tests/setup.sh
	$(SELECT) && $(NEXTEST) -E "$$selected and ($(INTEROP) | $(AS_ROOT) | ($(BY_DRIVER)) - ($(WAITING)))"

test-driver: ## the relay's tests again, by epoll
	tests/without_io_uring.py $(NEXTEST) -E '($(BY_DRIVER)) - ($(WAITING))'

# Some of them: make test-optimised ONLY='fatal_alerts|orderly_close'
test-optimised: optimised ## some tests of whole processes, with the optimised build
	$(NEXTEST) --config "$(RELEASE_RUNNER)" -E '($(OPTIMISED)) & test(/$(or $(ONLY),.)/) - ($(WAITING))'

# Some sites: make package-test ONLY="bookworm start"
package-test: deb rpm ## the deb on fresh Debians under a real systemd, and the rpm unpacked
	sh tests/setup.sh
	/var/cache/homing/cyclonedx/bin/python tests/lab/packages/sbom.py target/packages/homing_*.deb
	sh tests/lab/packages/run.sh target/packages/homing_*.deb "$(ONLY)"
	sh tests/lab/packages/rpm.sh target/packages/homing-*.rpm

deny: ## licences, duplicate versions and sources of the dependencies
	sh tests/setup.sh tools
	$(CARGO) deny --workspace check bans licenses sources

## Longer runs of the same tests

# One part of four: make test-all PART=1/4
test-all: ## all tests, with the controls and all pairs of Dovecot's versions; as root
	sh tests/setup.sh
	$(NEXTEST) --profile all $(if $(PART),--partition hash:$(PART))

test-epoll: ## the tests of whole processes with io_uring denied, as in a container; as root
	sh tests/setup.sh
	$(SELECT) && tests/without_io_uring.py $(NEXTEST) -E "$$selected and test(/^(process|interop)::/)"

test-properties: ## the property tests with new inputs, CASES=5000 of them
	PROPTEST_RNG_SEED=$$(date +%s | tee /dev/stderr) PROPTEST_CASES=$(CASES) $(CARGO) test --workspace --lib

fuzz: ## each codec for SECONDS=60
	sh tests/fuzz/run.sh $(SECONDS)

# tests/sim/README.md says how to run one seed.
sim: ## SEEDS=10000 simulated rings of each kind
	HOMING_SIM_SEEDS=$(SEEDS) $(CARGO) test --profile long-sim -p homing-core --test sim -- --nocapture seeds
	HOMING_FULL_SIZE=1 $(CARGO) test --profile long-sim -p homing-core --test sim -- --skip seeds

sim-digests: ## whether simulated proxies write and log the same as at BASE=HEAD
	CARGO="$(CARGO)" sh tests/sim/compare.sh $(or $(BASE),HEAD)

sim-size: ## what rings of 2 to 30 proxies cost, simulated
	$(CARGO) test --workspace --test sim -- --nocapture size::

# The tests of the kernel's timeouts beside them take a quarter of an hour.
chaos: ## random faults for CHAOS=600 seconds, by SEED=1; as root
	sh tests/setup.sh
	HOMING_CHAOS_SECONDS=$(CHAOS) HOMING_CHAOS_SEED=$(SEED) $(INTEGRATION) --nocapture --test-threads 5 \
	    chaos::nobody_is random_faults:: seven_minutes:: sick_proxy:: chaos::proxies::control::

test-deliveries: ## messages of 250 MB, 500 connections, and MAILS=10000 from Postfix under faults; as root
	sh tests/setup.sh
	HOMING_FULL_SIZE=1 $(INTEGRATION) --nocapture --test-threads 1 lmtp::volume::
	HOMING_MAILS=$(MAILS) $(INTEGRATION) --nocapture chaos::proxies::deliveries::

test-migration: test-migration-sites test-migration-load ## both of the following

# Other sites: make test-migration-sites SITES=51-100
test-migration-sites: ## 50 untidy sites, each printed remedy, and Cyrus and Courier as sources; as root
	sh tests/setup.sh
	$(CARGO) test --workspace --features interop --test integration --no-run
	tests/lab/migration/control.py
	tests/watch_sandbox.sh tests/lab/migration/run.py --seeds $(or $(SITES),1-50)
	tests/watch_sandbox.sh tests/lab/migration/remedies.py
	tests/watch_sandbox.sh tests/lab/migration/imap_sources.py

test-migration-load: ## 200 users migrate from Dovecot 2.3 to 2.4 and back under load; as root
	sh tests/setup.sh
	HOMING_FULL_SIZE=1 $(INTEGRATION) --nocapture migration::users_migrate

test-upgrades: ## upgrades in a row under 5,000 sessions and under lookups, by both drivers; as root
	HOMING_FULL_SIZE=1 $(INTEGRATION) --test-threads 1 sessions::ten_upgrades load::upgrades_under_load \
	    ring::each_of_three_leaves
	HOMING_FULL_SIZE=1 tests/without_io_uring.py $(INTEGRATION) sessions::ten_upgrades

test-user-map: ## a map of 10 million users, and a million home records
	HOMING_FULL_SIZE=1 $(INTEGRATION) --nocapture --test-threads 1 user_map::a_large_map home_records::a_proxy_that_joins

# One of them: make test-brute-force ONLY=a_million::. With another program: make test-brute-force HOMING=PROGRAM
test-brute-force: ## 10,000 users at one address, and wrong passwords from a million addresses; as root
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	HOMING_FULL_SIZE=1 HOMING=$(abspath $(or $(HOMING),target/release/homing)) $(INTEGRATION) \
	    --nocapture --test-threads 1 $(or $(ONLY),shared_address:: a_million::)

# With another program: make test-parsers HOMING=PROGRAM
test-parsers: ## CPU time and memory of LMTP, doveadm and quota-status, at ten times the usual sizes
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	HOMING_FULL_SIZE=1 HOMING=$(abspath $(or $(HOMING),target/release/homing)) $(INTEGRATION) \
	    --nocapture --test-threads 1 parser_volume::

## Other systems and programs (tests/lab), as root

test-newcomer: ## the demo and cargo test --workspace in a fresh clone, without root and with few programs
	sh tests/lab/newcomer.sh

test-released: ## today's program and package beside those of the newest release
	sh tests/lab/released.sh

test-newest: ## the tests with the newest Dovecot, of Debian's unstable branch
	sh tests/lab/newest.sh

# This and the next ones take another program: make test-other-servers HOMING=PROGRAM
test-other-servers: ## before Cyrus IMAP and Courier, and behind Exim
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/lab/other_servers.py

test-thunderbird: ## Thunderbird through a move and an upgrade
	sh tests/setup.sh thunderbird
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/lab/thunderbird.py

# Some cases: make test-nfs ONLY="control moves"
test-nfs: ## moves, drains, upgrades and failovers before two Dovecots on real NFS
	sh tests/setup.sh nfs
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/watch_sandbox.sh tests/lab/nfs/run.py $(ONLY)

# Some events: make test-ordinary-days ONLY="restart upgrades". DEB=FILE tests that package, and builds none.
test-ordinary-days: $(if $(DEB),,deb) ## the production example through backups, restarts, renewals and upgrades
	sh tests/setup.sh
	EVENTS="$(ONLY)" sh tests/lab/packages/run.sh $(or $(DEB),target/packages/homing_*.deb) days

# Kill a backend only at some stages: make test-director-guide ONLY="health dovecot-2.4". DEB=FILE as above.
test-director-guide: $(if $(DEB),,deb) ## three directors with poolmon follow docs/migrate to its end, and go back
	sh tests/setup.sh
	STAGES="$(ONLY)" sh tests/lab/packages/run.sh $(or $(DEB),target/packages/homing_*.deb) guide

test-ansible: $(if $(DEB),,deb) ## the manual's play, with a real Ansible; DEB=FILE as above
	sh tests/setup.sh
	sh tests/lab/packages/run.sh $(or $(DEB),target/packages/homing_*.deb) ansible

# Some phases: make test-kubernetes ONLY="chart rollout"
test-kubernetes: ## the Helm chart and the compose file on a real Kubernetes; needs micromamba
	sh tests/setup.sh kubernetes
	$(if $(HOMING),,$(CARGO) build --workspace --bin homing)
	HOMING=$(or $(HOMING),target/debug/homing) tests/lab/kubernetes/run.py $(ONLY)

# Some of them: make test-platforms ONLY="5.10 16-cpus 6.1-sleep"
test-platforms: ## Linux 5.10, 6.1 and 6.12, arm64 and 16 CPUs, in guests; needs micromamba
	sh tests/setup.sh
	sh tests/lab/guests/setup.sh bullseye-amd64 bookworm-amd64 trixie-amd64 bookworm-arm64
	$(CARGO) build --workspace --bin homing
	$(if $(filter arm64,$(or $(ONLY),arm64)),sh dist/for-arm64.sh cargo build --bin homing)
	tests/lab/guests/platforms.py $(ONLY)

test-imaptest: ## Dovecot's imaptest (IMAPTEST=PROGRAM) and mbsync through upgrades
	$(CARGO) build --workspace --bin homing
	tests/watch_sandbox.sh tests/lab/imaptest.py $(IMAPTEST) 600

## Speed and memory (benches/results.md). Most need root, and two CPUs with nothing else to do

# Where the CPUs have other work: make bench NICE=-10. One part again: benches/bench.py --part "Beside Dovecot"
bench: ## Homing as the director of Dovecot's login processes: less than an hour
	sh tests/setup.sh
	$(CARGO) build --release --workspace
	python3 benches/bench.py --rounds $(ROUNDS) --nice $(NICE)

# It works on a busy machine too, and fails if a count is over 3 % above the record in benches/results.md.
# Write that record: make bench-counts RECORD=1. Any two builds: make bench-counts HOMING=PROGRAM BESIDE=PROGRAM
bench-counts: ## instructions, atomic operations and system calls of a login, an exchange and a lookup: two minutes
	sh tests/setup.sh counts
	$(if $(HOMING),,$(CARGO) build --release --bin homing)
	python3 benches/counts.py --homing "$(or $(HOMING),target/release/homing)" $(if $(BESIDE),--beside "$(BESIDE)") \
	    $(if $(RECORD),--record) $(if $(ONLY),--only "$(ONLY)")

# Homing on one CPU and on two alone, in two minutes: make bench-proxy ONLY=cores ROUNDS=20
# One request at a time, and the idle proxy, in four minutes: make bench-proxy ONLY=ordinary
# LMTP beside Dovecot alone, in a minute: make bench-proxy ONLY=deliver
# TLS to the backends, uploads, fencing and a mixed day: make bench-proxy ONLY=site
# The time that a proxy adds to a login at a real Dovecot: make bench-proxy ONLY=delay
# What 9,000 sessions notice of an upgrade, in two minutes: make bench-proxy ONLY=upgrade
# 9,000 TLS clients that connect within a second, at 80 s a round: make bench-proxy ONLY=mass
# With another program, and only printed: make bench-proxy HOMING=PROGRAM
bench-proxy: ## mail proxies side by side: half an hour, after the build
	sh tests/setup.sh
	$(if $(HOMING),,$(DIST_BUILD) --bin homing)
	$(DIST_BUILD) -p homing -p uring_relay --bin uring_relay
	$(LOAD_BUILD)
	python3 benches/proxies.py --rounds $(ROUNDS) $(if $(ONLY),--only "$(ONLY)") $(if $(HOMING),--homing "$(HOMING)")

# Beside another build, and only printed: make bench-storm BESIDE=PROGRAM
bench-storm: ## storms of logins and of handshakes: a minute
	$(DIST_BUILD) --bin homing
	$(LOAD_BUILD)
	python3 benches/storms.py $(if $(BESIDE),--beside "$(BESIDE)")

# Any two builds: make bench-threads HOMING=PROGRAM BESIDE=PROGRAM. Write results.md: RECORD=1
# One part: ONLY=mass-login or ONLY=wake-ups
bench-threads: ## a mass login at 64 serving cores, and the wake-ups for a lone one before Linux 6.15: four minutes
	$(if $(HOMING),,$(DIST_BUILD) --bin homing)
	$(LOAD_BUILD)
	python3 benches/threads.py $(if $(HOMING),--homing "$(HOMING)") $(if $(BESIDE),--beside "$(BESIDE)") \
	    $(if $(ONLY),--only $(ONLY)) $(if $(RECORD),--record)

# A part: make bench-day ONLY=controls. Other programs: HOMING=PROGRAM LOADGEN=PROGRAM. The manual's sheets: RECORD=1
bench-day: ## loadgen's mixed day before real Dovecots through three proxies, and its controls: six minutes
	sh tests/setup.sh
	$(if $(HOMING),,$(DIST_BUILD) --bin homing)
	$(if $(LOADGEN),,$(LOAD_BUILD))
	python3 benches/mixed_day.py $(if $(HOMING),--homing "$(HOMING)") $(if $(LOADGEN),--loadgen "$(LOADGEN)") \
	    $(if $(ONLY),--only "$(ONLY)") $(if $(RECORD),--record)

# It fails if two threads take over 10 % more. Other programs: make bench-loadgen HOMING=PROGRAM LOADGEN=PROGRAM
bench-loadgen: ## the generator's CPU time beside Homing's and smtp-source's, and with two threads: a quarter of an hour
	sh tests/setup.sh
	$(if $(HOMING),,$(DIST_BUILD) --bin homing)
	$(if $(LOADGEN),,$(LOAD_BUILD))
	python3 benches/loadgen_requests.py $(if $(HOMING),--homing "$(HOMING)") $(if $(LOADGEN),--loadgen "$(LOADGEN)")
	python3 benches/loadgen_threads.py --rounds $(ROUNDS) $(if $(LOADGEN),--loadgen "$(LOADGEN)")

# A part: make bench-certificates ONLY=homing,rsa,10000. Any build: HOMING=PROGRAM, with RECORD=1 for results.md
bench-certificates: ## 10,000 and 100,000 certificates, beside nginx and Dovecot: ten minutes, 12 GB
	sh tests/setup.sh
	$(if $(HOMING),,$(DIST_BUILD) --bin homing)
	python3 benches/certificates.py $(if $(HOMING),--homing "$(HOMING)") $(if $(RECORD),--record) \
	    $(if $(ONLY),--only "$(ONLY)")

# Their memory alone, with TLS, in three minutes: make bench-sessions ONLY=memory
bench-sessions: ## a million idle sessions beside 100,000, on a driver in memory: six minutes, 2 GB
	$(CARGO) build --release --workspace --example homing_in_memory
	python3 benches/sessions.py $(if $(ONLY),--only "$(ONLY)")

# On a larger machine: make bench-scale SESSIONS=1000000
bench-scale: ## 200,000 real sessions through an upgrade, a drain and a stop: an hour, 8 GB
	sh tests/lab/guests/setup.sh bookworm-amd64
	$(DIST_BUILD) --bin homing
	$(LOAD_BUILD)
	python3 benches/scale.py $(if $(SESSIONS),--sessions $(SESSIONS))

# Beside another build, whose figures are only printed: make bench-long-link BESIDE=PROGRAM
bench-long-link: ## one session over a link with a round trip of 50 ms: two minutes
	$(DIST_BUILD) --bin homing
	python3 benches/long_link.py --rounds $(ROUNDS) $(if $(BESIDE),--beside "$(BESIDE)")

# Some cases: make bench-recovery ONLY='tenth.*killed'. Write results.md: RECORD=1. Mixed rings: BESIDE=PROGRAM
bench-recovery: ## failovers, lost proxies, joins, upgrades and drains with five million users: an hour
	sh tests/setup.sh
	$(CARGO) build --release --workspace
	python3 benches/recovery.py $(if $(ONLY),--only "$(ONLY)") $(if $(RECORD),--record) \
	    $(if $(BESIDE),--beside "$(BESIDE)")

bench-migration: optimised ## the length of a migration's suspension, beside dsync's own second pass
	sh tests/setup.sh
	HOMING_ROUNDS=20 $(CARGO) --config "$(RELEASE_RUNNER)" test --workspace --features interop --test integration -- \
	    --nocapture homes::migration::suspension

## The manual, packages and releases

site: ## the manual as a searchable site with checked links, in target/site
	python3 dist/manual.py target/site

# Run it only when the picture has become wrong: each version stays in git's history.
screenshots: ## the dashboard's picture in docs/images; as root
	$(CARGO) build --release --workspace
	python3 tests/lab/screenshot.py target/release/homing docs/images/dashboard.png

pgo: ## records the profile by which packages are optimised, in dist/pgo: twenty minutes; as root, with llvm-tools
	sh tests/setup.sh pgo
	$(LOAD_BUILD)
	CARGO="$(CARGO)" python3 benches/pgo.py

optimised: ## the programs of the packages, in target/dist
	$(PACKAGE_BUILD)

# On amd64 for arm64, in target/packages too: make deb ARCH=arm64. That needs root, and micromamba for its Rust.
deb: ## the Debian package, in target/packages; needs Python and debhelper
rpm: ## the RPM package, in target/packages; needs Python and rpm
deb rpm:
	$(FOR_ARCH) env $(PACKAGE_BUILD)
	$(FOR_ARCH) sh dist/package.sh $@

oci: ## the container image; needs podman, buildah or docker
	for tool in podman buildah docker; do \
	    command -v $$tool >/dev/null && exec $$tool build -f dist/oci/Containerfile -t homing \
	        --build-arg HOMING_COMMIT="$$(git rev-parse HEAD | cut -c 1-8)" .; \
	done; echo 'make oci: podman, buildah or docker is needed' >&2; exit 1

image-test: optimised ## the container image, built and started without an engine; as root
	sh tests/setup.sh
	sh tests/lab/packages/oci.sh

test-oldest-rust: ## whether all code compiles with the Rust of `rust-version`; needs micromamba, unless rustup has it
	sh tests/lab/oldest_rust.sh

install-test: ## cargo install --git of the last commit, and its demo
	CARGO="$(CARGO)" sh tests/lab/packages/from_git.sh

reproducible: ## whether two builds of the program and the packages have the same bytes
	sh tests/lab/packages/reproducible.sh

advisories: ## the dependencies against RustSec's advisories; fails where they cannot be fetched
	sh tests/setup.sh tools
	@$(CARGO) deny fetch db || { \
	    echo "make advisories: nothing was checked: RustSec's database cannot be fetched." \
	        "Allow git to reach GitHub, or name a mirror (docs/reference/threat-model.md)." >&2; exit 1; }
	$(CARGO) deny --workspace check advisories

# It needs what `deb` and `rpm` do, podman and helm.
release: ## all files of a release, with their checksums, in target/homing-VERSION
	sh dist/release.sh --check
	$(MAKE) deb rpm
	sh dist/release.sh

release-test: ## make release with base images that are made here, and a check of its files; as root
	sh tests/setup.sh
	sh tests/setup.sh kubernetes
	$(MAKE) deb rpm
	PATH="/var/cache/homing/kubernetes/conda/bin:$$PATH" sh tests/lab/packages/oci.sh release

release-check: ## all that must pass before a release: about an hour; as root
	CARGO="$(CARGO)" python3 tests/lab/release_check.py gate $(ONLY)

# Some parts: make periodic-check ONLY="nfs kubernetes". Only the table: make periodic-check ONLY=status
periodic-check: ## the other long proofs, and when each has last passed: some hours; as root
	CARGO="$(CARGO)" python3 tests/lab/release_check.py periodic $(ONLY)
