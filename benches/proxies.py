#!/usr/bin/env python3
"""`make bench-proxy`: Homing, nginx, HAProxy and Dovecot as mail proxies, side by side.

    benches/proxies.py [--rounds 30] [--targets homing,nginx] [--only idle,login] [--beside OTHER]

All stand before the same mock backends and get the same load in turns. What counts is its CPU time for each
login, exchange and gigabyte, and its memory for each idle session. Writes its part of benches/results.md.
Needs root (ports 143 and 993), two CPUs, and what `make bench-proxy` builds and installs before.
"""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import resource
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator
from typing import Self

import figures

ROOT = pathlib.Path(__file__).resolve().parent.parent
RESULTS = ROOT / "benches" / "results.md"
HEADING = "## Mail proxies"
# Debian 13, of tests/setup.sh, with the other proxies.
DEBIAN = pathlib.Path("/var/cache/homing/trixie")
PACKAGES = ["nginx-light", "libnginx-mod-mail", "haproxy"]
NET = "127.109"
BACKENDS = [f"{NET}.2.{number}" for number in range(1, 9)]
START_LIMIT = 20.0
# Sessions between which the memory of one is the slope.
FEW, MANY = 2000, 9500
CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
               "-days", "30", "-subj", "/CN=mail.example", "-addext", "subjectAltName=DNS:mail.example"]


@dataclasses.dataclass(frozen=True)
class Case:
    """What is measured. `prepare` and `order` are lines for the clients, `count` is of what."""

    name: str
    tls: str
    prepare: str
    order: str
    count: float
    unit: str
    # Homing's share of nginx's, at most.
    limit: float


CASES = [
    Case("login", "", "sessions 0", "logins 1000", 1000, "µs", 0.6),
    Case("login, TLS 1.3", "tls", "sessions 0", "logins 500", 500, "µs", 0.4),
    Case("login, TLS 1.3 resumed", "resume", "logins 256", "logins 500", 500, "µs", 0.4),
    Case("exchange", "", "sessions 1000", "exchanges 20000", 20_000, "µs", 0.8),
    Case("exchange, TLS", "tls", "sessions 1000", "exchanges 20000", 20_000, "µs", 0.65),
    # A tenth of it in each round.
    Case("1 GB of bodies", "", "sessions 1", "bodies 10", 1e5, "s", 0.65),
    Case("1 GB of bodies, TLS", "tls", "sessions 1", "bodies 10", 1e5, "s", 0.65),
]
RELAY = "bare relay"
# Bytes for each idle session, at most: 0.8 and 9 KB.
IDLE = {"": 800, "tls": 9000}

HOMING = """
director_mail_servers = "{backends}"
user = "nobody"
ssl_server_cert_file = "{dir}/cert.pem"
ssl_server_key_file = "{dir}/key.pem"

[[listener]]
type = "imap"
address = "{address}:143"

[[listener]]
type = "imap"
address = "{address}:993"
"""
NGINX = """
daemon off;
worker_processes 1;
load_module /usr/lib/nginx/modules/ngx_mail_module.so;
error_log {dir}/error.log info;
pid {dir}/nginx.pid;
events {{ worker_connections 20000; }}
mail {{
    auth_http {auth}:8143/;
    ssl_certificate {dir}/cert.pem;
    ssl_certificate_key {dir}/key.pem;
    ssl_protocols TLSv1.2 TLSv1.3;
    server {{ listen {address}:143 backlog=4096; protocol imap; }}
    server {{ listen {address}:993 ssl backlog=4096; protocol imap; }}
}}
"""
HAPROXY = """
global
    nbthread 1
    maxconn 9900
    log stdout format raw local0
defaults
    mode tcp
    log global
    option tcplog
    timeout connect 5s
    timeout client 1h
    timeout server 1h
frontend plain
    bind {address}:143 backlog 4096
    default_backend mail
frontend tls
    bind {address}:993 backlog 4096 ssl crt {dir}/both.pem
    default_backend mail
backend mail
    balance roundrobin
{servers}
"""
DOVECOT = """
dovecot_config_version = 2.4.1
dovecot_storage_version = 2.4.1
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/dovecot.log
protocols = imap
listen = {address}
ssl = yes
ssl_server_cert_file = {dir}/cert.pem
ssl_server_key_file = {dir}/key.pem
auth_allow_cleartext = yes
auth_mechanisms = plain
default_vsz_limit = 8G
default_client_limit = 19900
passdb static {{
  fields {{
    nopassword = y
    proxy = y
    host = {auth}
    port = 143
  }}
}}
service imap-login {{
  restart_request_count = unlimited
  process_min_avail = 1
  process_limit = 1
  client_limit = 19900
  inet_listener imap {{
    port = 143
  }}
  inet_listener imaps {{
    port = 993
    ssl = yes
  }}
}}
"""


@dataclasses.dataclass(frozen=True)
class Target:
    """A proxy: its configuration, and how it is started."""

    name: str
    file: str
    text: str
    command: list[str]
    # Everything of it is in Debian's root directory.
    inside: bool = True


TARGETS = [
    Target("homing", "homing.toml", HOMING, [str(ROOT / "target/release/homing"), "run", "--config", "{file}"], False),
    Target("nginx", "nginx.conf", NGINX, ["nginx", "-c", "{file}", "-p", "{dir}/", "-e", "{dir}/error.log"]),
    Target("haproxy", "haproxy.cfg", HAPROXY, ["haproxy", "-db", "-f", "{file}"]),
    Target("dovecot", "dovecot.conf", DOVECOT, ["dovecot", "-F", "-c", "{file}"]),
    # It knows no mail: what the kernel and TLS cost, which no proxy can avoid.
    Target(RELAY, "none", "", [str(ROOT / "target/release/examples/uring_relay"), "{address}:143", "{auth}:143", "7200",
                                "{address}:993", "{dir}/cert.pem", "{dir}/key.pem"], False),
]


def descriptors() -> None:
    """A proxy needs two for each session."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def install() -> None:
    """The other proxies, where Dovecot 2.4 is already."""
    if (DEBIAN / "usr/sbin/haproxy").exists() and (DEBIAN / "usr/lib/nginx/modules/ngx_mail_module.so").exists():
        return
    policy = DEBIAN / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
    for command in (["update"], ["install", "-y", "--no-install-recommends", *PACKAGES]):
        apt = ["apt-get", "-q", "-o", "Acquire::Check-Valid-Until=false", *command]
        subprocess.run(["chroot", str(DEBIAN), *apt], check=True, env=environment, stdout=sys.stderr)


def below(root: int) -> set[int]:
    """A process and all that it has started."""
    parents: dict[int, int] = {}
    for entry in pathlib.Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                parents[int(entry.name)] = int((entry / "stat").read_text().rsplit(")", 1)[1].split()[1])
            except OSError:
                continue
    found, new = {root}, {root}
    while new:
        new = {pid for pid, parent in parents.items() if parent in new} - found
        found |= new
    return found


def cpu(root: int) -> float:
    """Seconds that a process, its children and their threads have used."""
    nanoseconds = 0
    for pid in below(root):
        for thread in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat"):
            nanoseconds += int(thread.read_text().split()[0])
    return nanoseconds / 1e9


def memory(root: int) -> int:
    """Bytes of a process and its children, what they share counted once."""
    total = 0
    for pid in below(root):
        for line in pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                total += int(line.split()[1]) * 1024
    return total


class Running:
    """A started proxy."""

    def __init__(self, target: Target, number: int) -> None:
        self.address = f"{NET}.1.{number + 1}"
        place = DEBIAN / "tmp" if target.inside else None
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="bench-", dir=place))
        self.folder.chmod(0o755)
        subprocess.run([*CERTIFICATE, "-keyout", self.folder / "key.pem", "-out", self.folder / "cert.pem"],
                       check=True, capture_output=True)
        (self.folder / "key.pem").chmod(0o644)
        both = (self.folder / "cert.pem").read_text() + (self.folder / "key.pem").read_text()
        (self.folder / "both.pem").write_text(both)
        seen = f"/tmp/{self.folder.name}" if target.inside else str(self.folder)
        values = {"dir": seen, "file": f"{seen}/{target.file}", "address": self.address, "auth": BACKENDS[0],
                  "backends": " ".join(BACKENDS),
                  "servers": "\n".join(f"    server b{at} {ip}:143" for at, ip in enumerate(BACKENDS))}
        (self.folder / target.file).write_text(target.text.format(**values))
        command = [word.format(**values) for word in target.command]
        if target.inside:
            command = ["chroot", str(DEBIAN), *command]
        self.log = self.folder / "output"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(["taskset", "-c", "1", *command], stdout=log, stderr=log,
                                            stdin=subprocess.DEVNULL, start_new_session=True)
        self.wait()

    def wait(self) -> None:
        end = time.monotonic() + START_LIMIT
        while time.monotonic() < end and self.process.poll() is None:
            try:
                for port in (143, 993):
                    socket.create_connection((self.address, port), 1).close()
                return
            except OSError:
                time.sleep(0.1)
        text = self.log.read_text()[-2000:]
        self.stop()
        sys.exit(f"{self.process.args!r} does not serve:\n{text}")

    def wait_for_kernel(self) -> None:
        """The kernel closes the listeners of an io_uring a moment after its process has ended. Until then it takes
        connections for nobody, and resets them."""
        end = time.monotonic() + START_LIMIT
        while time.monotonic() < end:
            try:
                socket.create_connection((self.address, 993), 1).close()
            except ConnectionRefusedError:
                return
            except OSError:
                pass
            time.sleep(0.05)
        sys.exit(f"{self.address}:993 is still open")

    def stop(self) -> None:
        started = below(self.process.pid)
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(15)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        for pid in started & below(os.getpid()):
            os.kill(pid, signal.SIGKILL)
        self.wait_for_kernel()
        shutil.rmtree(self.folder, ignore_errors=True)


class Clients:
    """The mail readers, which do what they are told."""

    def __init__(self, program: pathlib.Path, address: str, tls: str) -> None:
        to = f"{address}:{993 if tls else 143}"
        self.process = subprocess.Popen(["taskset", "-c", "0", program, "clients", to, *([tls] if tls else [])],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def do(self, order: str) -> int:
        """Returns how many TLS sessions were resumed until then."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(order + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline()
        if not answer:
            raise RuntimeError(f"the clients have failed at: {order}")
        return int(answer)

    def stop(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait(60)


Measured = dict[tuple[str, str], list[float]]


def turns(targets: list[Target], rounds: int) -> Iterator[Target]:
    """Forwards and backwards, so that a slow drift of the machine hits all."""
    for number in range(rounds):
        yield from targets if number % 2 == 0 else reversed(targets)


class Pair:
    """A proxy and its clients."""

    def __init__(self, target: Target, number: int, program: pathlib.Path, tls: str) -> None:
        self.proxy = Running(target, number)
        self.clients = Clients(program, self.proxy.address, tls)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.clients.stop()
        self.proxy.stop()

    def run(self, case: Case) -> float:
        """Returns the CPU time for one of the case's things."""
        before = cpu(self.proxy.process.pid)
        self.clients.do(case.order)
        return (cpu(self.proxy.process.pid) - before) / case.count * 1e6


def measure_case(case: Case, rounds: int, targets: list[Target], program: pathlib.Path) -> Measured:
    """All proxies run at the same time and work in turns, so that both sides of a ratio are a second apart."""
    found: Measured = {(case.name, target.name): [] for target in targets}
    with contextlib.ExitStack() as stack:
        pairs = {target.name: stack.enter_context(Pair(target, number, program, case.tls))
                 for number, target in enumerate(targets)}
        for pair in pairs.values():
            pair.clients.do(case.prepare)
            pair.run(case)
        for target in turns(targets, rounds):
            found[case.name, target.name].append(pairs[target.name].run(case))
        for name, pair in pairs.items():
            print(f"{case.name}: {name} {statistics.median(found[case.name, name]):.2f} {case.unit}", file=sys.stderr)
            if case.tls == "resume" and (resumed := pair.clients.do("sessions 0")) < case.count * rounds * 0.9:
                print(f"{name} has resumed only {resumed} sessions", file=sys.stderr)
    return found


def measure(options: argparse.Namespace, targets: list[Target], program: pathlib.Path) -> Measured:
    found: Measured = {}
    wanted = options.only.split(",") if options.only else [""]
    for case in CASES:
        if any(case.name.startswith(word) for word in wanted):
            found |= measure_case(case, options.rounds, targets, program)
    for tls in IDLE if any("idle".startswith(word) for word in wanted) else {}:
        for target in targets:
            with Pair(target, 0, program, tls) as pair:
                pair.clients.do(f"sessions {FEW}")
                before = memory(pair.proxy.process.pid)
                pair.clients.do(f"sessions {MANY}")
                used = (memory(pair.proxy.process.pid) - before) / (MANY - FEW)
            found[f"idle{tls}", target.name] = [used]
            print(f"idle {tls}: {target.name} {used:.0f} bytes", file=sys.stderr)
    return found


def tables(found: Measured, targets: list[Target]) -> str:
    names = [target.name for target in targets]
    rows = []
    for case in CASES:
        if (case.name, names[0]) not in found:
            continue
        cells = [f"{statistics.median(found[case.name, name]):.1f} {case.unit}" if (case.name, name) in found else ""
                 for name in names]
        ratio = {name: figures.ratios(found[case.name, name], found[case.name, "nginx"])
                 for name in ("homing", RELAY) if {(case.name, name), (case.name, "nginx")} <= found.keys()}
        spread = [figures.spread(ratio[name]) if name in ratio else "" for name in (RELAY, "homing")]
        reached = ""
        if "homing" in ratio:
            reached = figures.verdict(ratio["homing"], case.limit, ratio.get(RELAY))
        rows.append([case.name, *cells, *spread, case.limit, reached])
    text = figures.table(["CPU time", *names, f"{RELAY} / nginx", "Homing / nginx", "at most", "reached"], rows) + "\n"
    rows = []
    for tls, limit in IDLE.items():
        if (f"idle{tls}", names[0]) not in found:
            continue
        values = {name: found.get((f"idle{tls}", name), [0.0])[0] for name in names}
        reached = "" if "homing" not in values else "yes" if values["homing"] <= limit else "**no**"
        cells = [f"{value / 1000:.2f} KB" if value else "" for value in values.values()]
        rows.append([f"idle session{', TLS' if tls else ''}", *cells, f"{limit / 1000} KB", reached])
    if rows:
        text += "\n" + figures.table(["memory", *names, "at most", "reached"], rows) + "\n"
    return text


def write(text: str, rounds: int) -> None:
    """Puts the part into benches/results.md, in the place of the old one."""
    old = RESULTS.read_text()
    head, _, rest = old.partition(f"\n{HEADING}\n")
    _, mark, rest = rest.partition("\n## ")
    behind = ". Behind them in brackets is where the median lies with 95 % confidence" if rounds >= 6 else ""
    parts = [(f"Written by `make bench-proxy`, {rounds} rounds in turns. Figures are medians{behind}. "
              "The proxy has one CPU, clients and backends have the other. All proxies log each login. "
              f"Memory is the slope between {FEW:,} and {MANY:,} sessions."),
             (f"The {RELAY} knows no mail, writes no log and has no limits (`loadgen/examples/uring_relay`). For "
              "logins and exchanges its time is that of the kernel and of the TLS library, which no proxy can avoid. "
              "It is no lower limit for large bodies."),
             f"Machine: {figures.machine()}."]
    about = "\n\n".join(textwrap.fill(part, 120, break_on_hyphens=False) for part in parts)
    RESULTS.write_text(f"{head.rstrip()}\n\n{HEADING}\n\n{about}\n\n{text}{mark}{rest}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--targets", help="some of them: " + ",".join(target.name for target in TARGETS))
    parser.add_argument("--beside", type=pathlib.Path, help="another build of Homing, to compare")
    parser.add_argument("--only", help="cases that begin so, such as login,idle")
    parser.add_argument("--program", type=pathlib.Path, default=ROOT / "target/release/examples/mail_proxies")
    options = parser.parse_args()
    names = options.targets.split(",") if options.targets else [target.name for target in TARGETS]
    targets = [target for target in TARGETS if target.name in names]
    if not targets:
        parser.error(f"no such target: {options.targets}")
    if options.beside:
        command = [str(options.beside.resolve()), *TARGETS[0].command[1:]]
        targets.insert(0, dataclasses.replace(TARGETS[0], name="other build", command=command))
    descriptors()
    install()
    backends = subprocess.Popen(["taskset", "-c", "0", options.program, "backends", *(f"{ip}:143" for ip in BACKENDS)],
                                stdout=subprocess.PIPE, text=True)
    try:
        assert backends.stdout
        if backends.stdout.readline() != "ready\n":
            sys.exit("the backends did not start")
        text = tables(measure(options, targets, options.program), targets)
    finally:
        backends.terminate()
        backends.wait()
    print(text)
    if not options.targets and not options.only and not options.beside:
        write(text, options.rounds)


if __name__ == "__main__":
    main()
