#!/usr/bin/env python3
"""`make test-platforms`: the proxy on the kernels and machines of its users, with the sandbox on.

    tests/lab/guests/platforms.py [PLATFORM...]

The platforms are 5.10, 6.1, 6.12, arm64 and 16-cpus. 6.1-sleep and 6.12-sleep only send lone connections to 16 sleeping
threads. The proxy runs in a guest. Real Dovecots and the clients run on the host. HOMING and HOMING_ARM64 name the
programs. They must be debug builds, since only those report what the sandbox refuses. Needs root, and
tests/lab/guests/setup.sh.
"""

import base64
import imaplib
import json
import os
import poplib
import re
import resource
import socket
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, replace
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from guest import GUEST, NETWORK, PATIENCE, TAP, Guest, Machine, isolate, wait_until
from initramfs import System
from parts.namespaces import ip
from parts.ports import accepts
from proxy import GROUP, Proxy

HERE = Path(__file__).resolve().parent
BACKENDS = ["10.9.0.11", "10.9.0.12"]
PROGRAMS = {
    "amd64": Path(os.environ.get("HOMING", "target/debug/homing")),
    "arm64": Path(os.environ.get("HOMING_ARM64", "target/aarch64-unknown-linux-gnu/debug/homing")),
}
SETTINGS = f"""
backends = "{' '.join(BACKENDS)}"
ssl_client_require_valid_cert = false
login_plain_networks = "{NETWORK}"
doveadm_password_file = "/tmp/doveadm-password"
distinct_domainless_names = true
"""
OPEN = {"imap": [143, 993], "pop3": [110, 995], "managesieve": [4190], "submission": [587]}
RESTRICTED = {"lmtp": 24, "doveadm": 24245, "quota-status": 12340}
LISTENERS = "".join([
    *(f'[[listener]]\ntype = "{kind}"\naddress = "*:{port}"\n' for kind, ports in OPEN.items() for port in ports),
    *(f'[[listener]]\ntype = "{kind}"\naddress = "*:{port}"\nallow = ["{NETWORK}"]\n'
      for kind, port in RESTRICTED.items()),
])
LARGE = 20_000_000
BURST = 3000
SLEEPING_THREADS, LONE_CONNECTIONS = 16, 1000
# Seconds: longer than a thread lingers in its ring, and longer than an emulator stalls.
SLEEP, LONGEST_GREETING = 0.03, 2
TLS = ssl._create_unverified_context()  # The proxy has its self-signed certificate.
ALL_LAYERS = {"no_new_privs", "landlock", "seccomp", "io_uring"}


@dataclass(frozen=True)
class Platform:
    """A machine, and what docs/reference/threat-model.md and tuning.md promise for it."""

    machine: Machine
    # How `uname -rm` begins and ends.
    uname: tuple[str, str]
    layers: set[str]
    # Only `check_lone_connections` runs.
    is_for_sleep: bool = False


PLATFORMS = {
    "5.10": Platform(Machine(System("bullseye")), ("5.10.", "x86_64"), {"no_new_privs", "seccomp"}),
    "6.1": Platform(Machine(System("bookworm")), ("6.1.", "x86_64"), ALL_LAYERS),
    "6.12": Platform(Machine(System("trixie")), ("6.12.", "x86_64"), ALL_LAYERS),
    "arm64": Platform(Machine(System("bookworm", "arm64")), ("6.1.", "aarch64"), ALL_LAYERS),
    "16-cpus": Platform(Machine(System("trixie"), cpus=16), ("6.12.", "x86_64"), ALL_LAYERS),
}
PLATFORMS |= {f"{name}-sleep": replace(PLATFORMS[name], is_for_sleep=True) for name in ("6.1", "6.12")}


def start_dovecot(directory: Path) -> None:
    """One Dovecot is both backends. It offers STARTTLS, as a stock one does."""
    for address in BACKENDS:
        ip("address", "add", f"{address}/24", "dev", TAP)
    certificate = "req -x509 -nodes -subj /CN=backend -newkey rsa:2048 -keyout key.pem -out cert.pem"
    subprocess.run(["openssl", *certificate.split()], cwd=directory, check=True, capture_output=True)
    (directory / "mail").mkdir()
    (directory / "mail").chmod(0o777)
    settings = directory / "dovecot.conf"
    settings.write_text(f"""{(HERE / 'dovecot.conf').read_text()}
        base_dir = {directory}/run
        state_dir = {directory}/state
        mail_home = {directory}/mail/%u
        mail_location = maildir:~/Maildir
        ssl_cert = <{directory}/cert.pem
        ssl_key = <{directory}/key.pem
    """)
    with (directory / "dovecot.log").open("w") as log:
        subprocess.Popen(["dovecot", "-F", "-c", settings], stdout=log, stderr=log)
    wait_until("Dovecot listens", lambda: (directory / "run/master.pid").exists() and accepts(BACKENDS[0], 143))


def log_in(user: str, tls: str) -> imaplib.IMAP4:
    """`tls` is implicit, starttls or none."""
    if tls == "implicit":
        imap: imaplib.IMAP4 = imaplib.IMAP4_SSL(GUEST, ssl_context=TLS, timeout=PATIENCE)
    else:
        imap = imaplib.IMAP4(GUEST, timeout=PATIENCE)
    if tls == "starttls":
        imap.starttls(TLS)
    imap.login(user, "any")
    return imap


def check_promises(platform: Platform, proxy: Proxy) -> None:
    uname = proxy.guest.run("uname -rm").strip()
    assert uname.startswith(platform.uname[0]) and uname.endswith(platform.uname[1]), uname
    layers = json.loads(proxy.command("status --sandbox --json"))
    assert {it["layer"] for it in layers if it["in_force"]} == platform.layers, layers
    process = f"/proc/{proxy.main_process()}"
    # A descriptor may close meanwhile.
    descriptors = proxy.guest.run(f"ls -l {process}/fd || true")
    assert ("[io_uring]" in descriptors) == ("io_uring" in platform.layers), descriptors
    threads = proxy.guest.run(f"cat {process}/task/*/comm").split()
    assert f"mail-{platform.machine.cpus - 2}" in threads, threads


def check_protocols(user: str, dovecot: Path) -> None:
    subprocess.run([sys.executable, HERE.parent / "packages/visit.py", GUEST, user], check=True)
    pop3 = poplib.POP3_SSL(GUEST, context=TLS, timeout=PATIENCE)
    pop3.user(user)
    pop3.pass_("any")
    assert b"Subject: visit" in pop3.retr(1)[1], "the delivery by LMTP has arrived"
    pop3.quit()
    doveadm = ["doveadm", "-c", str(dovecot / "dovecot.conf"), "mailbox", "status", "-S", f"{GUEST}:24245"]
    status = subprocess.check_output([*doveadm, "-u", user, "messages", "INBOX"], text=True)
    assert status == "INBOX messages=1\n", status
    with socket.create_connection((GUEST, 12340), PATIENCE) as quota:
        quota.sendall(f"request=smtpd_access_policy\nprotocol_state=RCPT\nrecipient={user}\nsize=1\n\n".encode())
        answer = quota.makefile().readline()
    assert answer == "action=DUNNO has room\n", answer


def check_large_transfer(user: str, tls: str) -> None:
    message = b"Subject: large\r\n\r\n" + base64.encodebytes(os.urandom(LARGE * 3 // 4)).replace(b"\n", b"\r\n")
    with log_in(user, tls) as imap:
        assert imap.append("INBOX", "", "", message)[0] == "OK"
        imap.select()
        assert imap.fetch("*", "BODY.PEEK[]")[1][0][1] == message, f"the message differs, with TLS {tls}"


def check_iowait(user: str, proxy: Proxy) -> None:
    """The guest has no disk, so all iowait is the proxy's."""
    def ticks() -> tuple[int, int]:
        idle, iowait = proxy.guest.run("head -n 1 /proc/stat").split()[4:6]
        return int(idle), int(iowait)

    with log_in(user, "implicit"):
        before = ticks()
        time.sleep(5)
        idle, iowait = (now - then for now, then in zip(ticks(), before, strict=True))
    print(f"iowait of an idle proxy: {iowait} of {idle + iowait} ticks without work", flush=True)
    assert iowait < 0.1 * (idle + iowait), "an idle proxy shows its CPUs as waiting for I/O"


def check_wake_up(user: str) -> None:
    """A thread that missed a line would notice it only at its next timer, some hundred milliseconds later."""
    with log_in(user, "none") as imap:
        def noop_after(pause: float) -> float:
            time.sleep(pause)
            began = time.monotonic()
            assert imap.noop()[0] == "OK"
            return time.monotonic() - began

        pairs = [(noop_after(0.05 + turn / 100), noop_after(0)) for turn in range(30)]
    asleep, awake = (statistics.median(times) for times in zip(*pairs, strict=True))
    print(f"a command takes {asleep * 1000:.1f} ms after a sleep, and else {awake * 1000:.1f} ms", flush=True)
    assert asleep < 10 * awake, "a line does not wake an idle thread"


def check_lone_connections(proxy: Proxy) -> None:
    """A connection whose wake-up is lost waits for an unrelated event, and none comes for seconds."""
    threads = f"/proc/{proxy.main_process()}/task"
    assert f"mail-{SLEEPING_THREADS - 1}" in proxy.guest.run(f"cat {threads}/*/comm").split()

    def sleeps() -> tuple[int, float]:
        """How often the mail threads have gone to sleep, and when that was read."""
        shown = proxy.guest.run(f"cat {threads}/*/status")
        counts = re.findall(r"^Name:\s+mail-\d+$.*?^voluntary_ctxt_switches:\s+(\d+)", shown, re.MULTILINE | re.DOTALL)
        assert len(counts) == SLEEPING_THREADS, shown
        return sum(map(int, counts)), time.monotonic()

    def greeting_after(pause: float) -> float:
        time.sleep(pause)
        began = time.monotonic()
        with socket.create_connection((GUEST, 143), LONGEST_GREETING) as client:
            assert client.recv(1000).startswith(b"* OK")
            return time.monotonic() - began

    # An emulator translates code at its first use.
    log_in("first@example.org", "none").logout()
    awake = statistics.median(greeting_after(0) for _ in range(50))
    time.sleep(2)
    first, idle_since = sleeps()
    time.sleep(5)
    second, busy_since = sleeps()
    # The pauses differ, so that connections also meet a thread that is about to sleep.
    times = sorted(greeting_after(SLEEP * (1 + turn % 10) / 5) for turn in range(LONE_CONNECTIONS))
    third, end = sleeps()
    each = (third - second - (second - first) * (end - busy_since) / (busy_since - idle_since)) / LONE_CONNECTIONS
    median = statistics.median(times)
    print(f"{LONE_CONNECTIONS} lone connections are greeted after {median * 1000:.1f} ms, and the slowest after "
          f"{times[-1] * 1000:.0f} ms; without a pause it takes {awake * 1000:.1f} ms. Each takes {each:.1f} wake-ups "
          f"of {SLEEPING_THREADS} threads", flush=True)
    assert median < 10 * awake, "a connection does not wake a sleeping thread at once"
    assert each <= 12, "a connection wakes more than one thread"


def check_upgrade(user: str, proxy: Proxy) -> None:
    sessions = [log_in(user, tls) for tls in ("implicit", "starttls", "none")]
    proxy.upgrade()
    for imap in [*sessions, log_in(user, "implicit")]:
        assert imap.select()[0] == "OK"
        imap.logout()


def check_reload(user: str, proxy: Proxy) -> None:
    with log_in(user, "implicit") as first:
        proxy.configure(f"mail_max_userip_connections = 1\n{SETTINGS}{LISTENERS}")
        proxy.command("reload")
        try:
            log_in(user, "implicit")
        except imaplib.IMAP4.error as refusal:
            assert "[LIMIT]" in str(refusal), refusal
        else:
            raise AssertionError("the new limit does not apply")
        assert first.noop()[0] == "OK"


def check_burst(proxy: Proxy) -> None:
    """Before Linux 6.12 each line takes a whole receive buffer, so most of a burst has to wait for one."""
    proxy.configure(f'cores = 1\nmail_unlimited_networks = "{NETWORK}"\n{SETTINGS}{LISTENERS}')
    proxy.start()
    pid = proxy.main_process()
    rings = " ".join(re.findall(r"(\d+) -> \S*io_uring", proxy.guest.run(f"ls -l /proc/{pid}/fd || true")))

    def stop_and_count() -> int:
        """The kernel shows a ring's counters only while nobody uses it."""
        shown = proxy.guest.run(f"kill -STOP {pid}; sleep 1; cd /proc/{pid}/fdinfo; cat {rings}")
        return sum(map(int, re.findall(r"SqTail:\s*(\d+)", shown)))

    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    clients = [socket.create_connection((GUEST, 143), PATIENCE) for _ in range(BURST)]
    assert all(client.recv(1000).startswith(b"* OK") for client in clients)
    before = stop_and_count()
    for client in clients:
        client.sendall(b"a NOOP\r\n")
    proxy.guest.run(f"sleep 1; kill -CONT {pid}")
    assert all(client.recv(1000).startswith(b"a OK") for client in clients)
    each = (stop_and_count() - before) / BURST
    proxy.guest.run(f"kill -CONT {pid}")
    print(f"a burst of {BURST} lines takes {each:.1f} operations of io_uring for each", flush=True)
    assert 1 < each < 10, "the work of a burst does not grow in line with its size"
    for client in clients:
        client.close()
    proxy.stop()


def check_memory_caps(user: str, proxy: Proxy) -> None:
    """A start serves, or names the remedy. The kernel never kills it."""
    for cap in ("16M", "32M", "64M", "128M"):
        if proxy.try_start(cap):
            log_in(user, "implicit").logout()
            proxy.stop()
        else:
            assert cap != "128M" and "MemoryMax=" in proxy.log() and "cores" in proxy.log(), f"{cap}: {proxy.log()}"
        events = proxy.guest.run(f"cat {GROUP}/memory.events")
        assert "oom_kill 0" in events, f"{cap}: {events}"


def check(name: str, directory: Path) -> None:
    platform, user = PLATFORMS[name], f"user-{name}@example.org"
    (directory / name).mkdir()
    with Guest(platform.machine, [PROGRAMS[platform.machine.system.architecture]], directory / name) as guest:
        guest.write("/tmp/doveadm-password", "secret")
        guest.run("chown nobody /tmp/doveadm-password && chmod 600 /tmp/doveadm-password")
        proxy = Proxy(guest)
        cores = f"cores = {SLEEPING_THREADS}" if platform.is_for_sleep else ""
        proxy.configure(cores + SETTINGS + LISTENERS)
        proxy.start()
        try:
            check_promises(platform, proxy)
            if platform.is_for_sleep:
                check_lone_connections(proxy)
                assert not proxy.refusals(), proxy.refusals()
                return
            check_iowait(user, proxy)
            check_protocols(user, directory)
            check_wake_up(user)
            for tls in ("implicit", "none"):
                check_large_transfer(user, tls)
            check_upgrade(user, proxy)
            check_promises(platform, proxy)
            check_reload(user, proxy)
            proxy.stop()
            if name == "6.1":
                check_burst(proxy)
            if platform.machine.cpus > 2:
                check_memory_caps(user, proxy)
            assert not proxy.refusals(), proxy.refusals()
        except Exception:
            print(proxy.log(), (directory / "dovecot.log").read_text()[-3000:], sep="\n", file=sys.stderr)
            raise


def main() -> None:
    names = sys.argv[1:] or list(PLATFORMS)
    if not set(names) <= set(PLATFORMS):
        sys.exit(__doc__)
    for program in {PROGRAMS[PLATFORMS[name].machine.system.architecture] for name in names}:
        if program.name != "homing" or not program.is_file() or b"HOMING_SANDBOX_REFUSALS" not in program.read_bytes():
            sys.exit(f"{program} is no debug build with the name homing: see make test-platforms")
    isolate()
    with tempfile.TemporaryDirectory(prefix="homing-platforms-", ignore_cleanup_errors=True) as name:
        directory = Path(name)
        directory.chmod(0o755)
        start_dovecot(directory)
        for platform in names:
            began = time.monotonic()
            check(platform, directory)
            print(f"{platform}: passed in {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
