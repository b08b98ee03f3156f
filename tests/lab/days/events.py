"""The events, in the order in which they happen. Each ends its own fault, or leaves that to `Site.repair`.

Homing's own view of its checks tells an event when its fault has lasted long enough. It never excuses any harm.
"""

import re
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import crowd
from clients import Connection
from hosts import MAIL_MOUNT, Backend
from judge import Event, Page, Whose
from parts.host import NAMESPACES, PATH, PATIENCE, QUIET, wait_until
from parts.waiting import expect
from phones import Phone
from production import CONFIG, PASSDB, SYSTEM_PASSDB, TRUST_AS_LOGINS_DO, Site, block

NOBODY, BACKEND, EVERYBODY = Whose
# Seconds in which the fence command would follow a majority's vote. It takes about two.
TIME_TO_ACT = 6
# Seconds for which a failed login or delivery counts in the verdict (docs/reference/metrics.md, when a fault clears).
FAILURE_COUNTS = 10
EVENTS: list[Event] = []


def event(**declaration: object) -> Callable[[Callable[[Site, Backend], None]], None]:
    """Adds a function to the events. The arguments are the fields of `Event`."""
    return lambda happen: EVENTS.append(Event(happen.__name__.replace("_", "-"), happen, **declaration))


def wait_for_majority(site: Site, backend: Backend, check: str, state: str) -> None:
    def has_majority() -> bool:
        return sum(proxy.check(backend, check).get("state") == state for proxy in site.proxies) >= 2

    wait_until(f"the check {check} is {state} at {backend.address}", has_majority)


def outlast_check(site: Site, backend: Backend, check: str) -> None:
    """Returns when a failover because of this check would have begun."""
    wait_for_majority(site, backend, check, "down")
    time.sleep(TIME_TO_ACT)


@event()
def reloads(site: Site, _backend: Backend) -> None:
    """A setting changes, and Homing, HAProxy and Postfix are reloaded."""
    for proxy in site.proxies:
        proxy.edit(CONFIG, "[[", 'login_greeting = "Reloaded."\n[[')
        proxy.run("systemctl reload homing")
    # The reload of HAProxy's unit sends this signal by /bin/kill, which these hosts lack.
    site.balancer.run("systemctl kill --kill-whom=main --signal=USR2 haproxy")
    site.mta.run("postfix reload")
    with site.users[0].connect() as connection:
        expect(b"Reloaded." in connection.welcome, "the reload has not changed the greeting")


@event()
def renewals(site: Site, _backend: Backend) -> None:
    """The proxies get new certificates for clients, for the ring and for HTTP."""
    site.admin.run(f"""homing proxy certificates ring {" ".join(proxy.address for proxy in site.proxies)}
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=mail.example.org \
            -CA /tmp/ca.pem -CAkey /tmp/ca.key -addext subjectAltName=DNS:mail.example.org \
            -addext basicConstraints=CA:FALSE -keyout mail.key -out mail.pem""")
    for proxy in site.proxies:
        for source, name in (("mail", "mail"), (f"ring/{proxy.address}", "ring")):
            for suffix in ("key", "pem"):
                renewed = site.admin.path(f"/root/{source}.{suffix}").read_text()
                proxy.path(f"/etc/homing/{name}.{suffix}").write_text(renewed)
        proxy.run("homing reload")
    certificate = ssl.PEM_cert_to_DER_cert(site.admin.path("/root/mail.pem").read_text())

    def is_shown() -> bool:
        with site.users[0].connect() as connection:
            return connection.sock.getpeercert(binary_form=True) == certificate

    wait_until("the new certificate is shown", lambda: all(is_shown() for _ in site.proxies))


@event(backend=0, logins_fail=BACKEND, page=Page.MAY)
def process_limit(site: Site, backend: Backend) -> None:
    """A Dovecot reaches the default process_limit of its imap service."""
    command = backend.in_network(sys.executable, crowd.__file__)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as filler:
        sessions = int(filler.stdout.readline() or 0)
        expect(sessions > 1000, f"the backend is full after only {sessions} sessions")
        outlast_check(site, backend, "storage")


@event(backend=1, page=Page.MAY)
def mass_return(site: Site, backend: Backend) -> None:
    """450 clients of one backend return at once, as after a fault of their network. Slow logins may page."""
    names = crowd.NAMES[-45:]
    site.move({*names}, backend)
    clients = [(name, f"198.51.100.{100 + number}") for number, name in enumerate(names)] * crowd.SESSIONS_OF_A_USER
    start = threading.Barrier(len(clients))

    def log_in(name: str, source: str) -> Connection:
        connection = Connection(source, site.tls)
        start.wait(PATIENCE)
        connection.login(name, "secret")
        return connection

    with ThreadPoolExecutor(len(clients)) as pool:
        sessions = list(pool.map(log_in, *zip(*clients, strict=True)))
    rows = backend.run("doveadm who -1").splitlines()
    expect(sum(row.startswith("crowd") for row in rows) == len(clients), "the clients are not all at one backend")
    for session in sessions:
        session.logout()


@event(backend=1)
def expired_account(site: Site, backend: Backend) -> None:
    """The storage check's account expires, and one backend learns that first."""
    backend.edit(PASSDB, "health@", "expired@")
    try:
        outlast_check(site, backend, "storage")
        for proxy in site.proxies:
            advice = proxy.attempt("homing status --check --json").stdout
            expect("backend disable" not in advice, f"the status advises to disable a backend: {advice}")
    finally:
        backend.edit(PASSDB, "expired@", "health@")


@event(backend=0, sessions_end=BACKEND)
def distrusted_certificate(site: Site, backend: Backend) -> None:
    """A backend gets a new certificate by the manual's steps. The operator forgets the storage check's CA file."""
    site.admin.run(block("docs/guides/backend-tls.md", "bash", "openssl req"))
    for host in (*site.proxies, backend):
        for name in ("/root/new.pem", "/root/new.key"):
            host.write(name, site.admin.path(name).read_text())
    site.at_all_proxies(block("docs/guides/backend-tls.md", "bash", "new.pem >> "))
    # A login that has begun before the reload keeps the old CA file. No operator is at the backend within its second.
    site.wait_until_served()
    try:
        backend.run(block("docs/guides/backend-tls.md", "bash", "doveadm reload"))
        outlast_check(site, backend, "storage")
    finally:
        site.at_all_proxies(f"{TRUST_AS_LOGINS_DO}; homing reload")


@event(backend=1)
def backup(site: Site, backend: Backend) -> None:
    """A backup stalls a mount again and again."""
    residents = [user for user in site.users if user.name in site.residents(backend)]
    for seconds in (3, 14, 14):
        with backend.stalled_mount():
            began = time.monotonic()
            time.sleep(seconds)
            expect(not any(user.is_served_since(began) for user in residents), "the mount does not stall")
            errors = [error for proxy in site.proxies if (error := proxy.check(backend, "storage").get("error"))]
        # A real backup lasts for hours. If single probes fail, three in a row will fail too.
        expect(not errors, f"a stall of {seconds} s fails the storage check: {errors}")
        time.sleep(3)


@event(backend=1, sessions_end=BACKEND, page=Page.MAY)
def restart(_site: Site, backend: Backend) -> None:
    """Dovecot restarts in 25 s, without a drain. Logins wait for it, which may page."""
    began = time.monotonic()
    backend.run("systemctl stop dovecot")
    time.sleep(max(0, began + 25 - time.monotonic()))
    backend.run("systemctl start dovecot")
    # A fence command that was only put off would run now.
    time.sleep(5 + TIME_TO_ACT)


@event(backend=0, sessions_end=BACKEND, users_move=BACKEND)
def drained_reboot(site: Site, backend: Backend) -> None:
    """A backend is drained and rebooted, without `homing backend disable`."""
    site.admin.run(f"homing backend drain {backend.address} --within 5s --wait")
    backend.crash()
    outlast_check(site, backend, "imap-143")
    backend.boot()
    wait_until("probes succeed", lambda: not any(row["error"] for row in site.admin.health()))
    site.admin.run(f"homing backend enable {backend.address}")


def run_loop(site: Site, loop: str, patch: Callable[[str], None]) -> None:
    """Runs a loop of the manual. Its `ssh` and `homing` enter the proxies, and its `patch-hosts` calls `patch`."""
    hosts = "".join(f"{proxy.address}) pid={proxy.init_pid} ;; " for proxy in site.proxies)
    stubs = {
        "ssh": f'case $1 in {hosts}esac; shift; nsenter -t "$pid" {NAMESPACES} env PATH={PATH} "$@" </dev/null 3>&-',
        "homing": f'exec ssh {site.admin.address} homing "$@"',
        "patch-hosts": 'echo "$1" >&3; read -r _',
    }
    with tempfile.TemporaryDirectory() as folder:
        for name, text in stubs.items():
            Path(folder, name).write_text(f"#!/bin/sh\n{text}\n")
            Path(folder, name).chmod(0o755)
        loop = loop.replace("timeout 10m", f"timeout {PATIENCE}").replace("sleep 10", "sleep 2")
        # Only `patch-hosts` writes to the pipe.
        loop = f"exec 3>&1 >&2\n{loop}"
        with subprocess.Popen(["sh", "-c", loop], env={"PATH": f"{folder}:{PATH}"}, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True) as shell:
            for line in shell.stdout:
                patch(line.strip())
                print(file=shell.stdin, flush=True)
        expect(shell.returncode == 0, f"the loop has stopped with status {shell.returncode}")


@event(sessions_end=EVERYBODY, users_move=EVERYBODY)
def patch_night(site: Site, first: Backend) -> None:
    """The manual's loops reboot each backend, as a rack of its own, and restart each proxy.

    At the first backend three users have a vanished phone beside one in IDLE, and one user has a slow phone.
    """
    racks = {f"{backend.address}-{backend.address}": backend for backend in site.backends}
    proxies = {proxy.address: proxy for proxy in site.proxies}

    def reboot(rack: str) -> None:
        backend = racks.pop(rack)
        expect(not backend.users(), f"{backend.address} is rebooted with sessions")
        backend.crash()
        outlast_check(site, backend, "imap-143")
        backend.boot()

    loop = block("docs/operate/maintenance.md", "bash", "for rack in")
    # The reboot has lasted until the checks noticed it.
    loop = loop.replace("20m", "40s").replace("sleep 60", "sleep 1")
    slow, *owners = crowd.NAMES[:4]
    site.move({slow, *owners}, first)
    vanished = [Phone(name, site.tls) for name in owners]
    for phone in vanished:
        phone.vanish_in_idle()
    with ThreadPoolExecutor() as pool:
        uses = [pool.submit(Phone(name, site.tls).return_after_idle, name) for name in owners]
        uses.append(pool.submit(Phone(slow, site.tls).fetch_slowly_and_delete))
        run_loop(site, re.sub("for rack in .*;", f"for rack in {' '.join(racks)};", loop), reboot)
    for use in uses:
        use.result()
    for phone in vanished:
        phone.hang_up()
    loop = block("docs/operate/maintenance.md", "bash", "for proxy in").replace("--wait", "--within 10s --wait")
    run_loop(site, loop, lambda address: proxies.pop(address).run("systemctl restart homing"))
    expect(not racks and not proxies, f"the loops have left out {[*racks, *proxies]}")


@event(backend=1, sessions_end=EVERYBODY, logins_fail=EVERYBODY, page=Page.MUST)
def shared_outage(site: Site, backend: Backend) -> None:
    """The backends' rack loses its power, and they return one by one."""
    for host in site.backends:
        host.crash()
    return_one_by_one(site, backend)


@event()
def upgrades(site: Site, _backend: Backend) -> None:
    """The package is installed again at each proxy. That replaces the processes that are a year old."""
    for proxy in site.proxies:
        old = proxy.run("systemctl show -P MainPID homing")
        said = proxy.run("dpkg -i homing_*.deb 2>&1")
        expect(proxy.run("systemctl show -P MainPID homing") != old, f"{proxy.address} was not upgraded: {said}")
        wait_until("three proxies serve", lambda: site.admin.run("homing proxy list").count(" serving ") == 3)


# The saved state may be older than the last moves.
@event(backend=0, sessions_end=EVERYBODY, logins_fail=EVERYBODY, users_move=EVERYBODY, page=Page.MUST)
def power_cut(site: Site, backend: Backend) -> None:
    """Proxies and backends lose their power. The proxies are back first, and the backends follow one by one."""
    for host in site.backends:
        host.crash()
    site.at_all_proxies("systemctl kill --signal=KILL homing; systemctl stop homing")
    site.at_all_proxies("systemctl start --no-block homing")
    return_one_by_one(site, backend)


def return_one_by_one(site: Site, last: Backend) -> None:
    first = site.other(last)
    wait_for_majority(site, first, "imap-143", "down")
    first.boot()
    wait_for_majority(site, first, "imap-143", "up")
    time.sleep(TIME_TO_ACT)
    outlast_check(site, last, "imap-143")
    last.boot()


@event(logins_fail=EVERYBODY, page=Page.MUST)
def cached_passdb(site: Site, _backend: Backend) -> None:
    """The passdb is emptied behind Dovecot's auth cache, whose entries expire one by one. Mail still arrives."""
    files = (PASSDB, SYSTEM_PASSDB)
    originals = {(host, name): host.path(name).read_text() for host in site.backends for name in files}
    password = site.admin.run("openssl passwd -6 secret").strip()
    accounts = "".join(f"{user.name}:{password}:8:8::/nonexistent:/bin/false\n" for user in site.users)

    def all_page() -> bool:
        return all(proxy.status().returncode == 2 for proxy in site.proxies)

    try:
        for backend in site.backends:
            backend.write(SYSTEM_PASSDB, originals[backend, SYSTEM_PASSDB] + accounts)
            backend.write(PASSDB, originals[backend, PASSDB].replace("{PLAIN}secret", "{PLAIN}moved"))
        # Dovecot looks at a passwd-file once a second.
        site.wait_until_served(time.monotonic() + 2)
        for backend in site.backends:
            backend.write(SYSTEM_PASSDB, originals[backend, SYSTEM_PASSDB])
        site.wait_until_served()
        last_cached = [min(site.residents(backend)) for backend in site.backends]
        for backend in site.backends:
            backend.run(f"doveadm auth cache flush {' '.join(site.residents(backend) - {*last_cached})}")
        # Each proxy rejects each phone, and so takes its account for a closed one.
        time.sleep(45)
        served = {user.name for user in site.users if user.is_served_since(time.monotonic() - 20)}
        expect(served == {*last_cached}, f"the cache should serve {last_cached}, and serves {served}")
        for backend in site.backends:
            backend.run("doveadm auth cache flush")
        wait_until("all proxies page", all_page)
        time.sleep(FAILURE_COUNTS)
        expect(all_page(), "nobody can log in, and the page has ended")
    finally:
        for (host, name), text in originals.items():
            host.write(name, text)


def expect_failover(site: Site, backend: Backend) -> None:
    """The backend's users must move, but only once it was off. It must then return by itself, without a page."""
    power_cuts = backend.power_cuts

    def have_moved() -> bool:
        strays = site.strays()
        expect(not strays or backend.power_cuts > power_cuts, f"{strays} have moved before the power was off")
        return strays >= site.residents(backend)

    wait_until("the backend's users are at the other one", have_moved)
    expect(backend.has_power, "the fence command has left the host off")
    shown = site.admin.run("homing backend health --wide")
    expect("down by health, and fenced: " in shown, f"the fence is not shown: {shown}")
    site.wait_until_served()
    time.sleep(FAILURE_COUNTS)

    def is_back() -> bool:
        is_sound = backend.is_running and site.is_sound()
        for proxy in site.proxies:
            status = proxy.status()
            expect(status.returncode in QUIET, f"every user is served, and the status pages: {status.stdout}")
        return is_sound

    wait_until("the backend is back", is_back)


@event(backend=0, sessions_end=BACKEND, logins_fail=BACKEND, users_move=BACKEND, page=Page.MAY, fences=True)
def dead_backend(site: Site, backend: Backend) -> None:
    """A backend's kernel hangs."""
    backend.crash()
    expect_failover(site, backend)


@event(backend=1, sessions_end=BACKEND, logins_fail=BACKEND, users_move=BACKEND, page=Page.MAY, fences=True)
def lost_mount(site: Site, backend: Backend) -> None:
    """A backend loses its mount, and its Dovecot goes on accepting logins."""
    backend.run(f"umount --lazy {MAIL_MOUNT}")
    time.sleep(TIME_TO_ACT)
    backend.run("systemctl is-active dovecot")
    expect_failover(site, backend)
