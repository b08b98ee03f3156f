"""The case `delay` of `make bench-proxy`: the time that a proxy adds to a login at a real Dovecot, a millisecond away.

It enters new network namespaces, so it must be the last case of a run.
"""

import contextlib
import dataclasses
import imaplib
import ssl
import statistics
import time

import figures
import long_link
import proxy_rig
import proxy_targets
from long_link import DIRECT, FAR, NEAR, PROXY_NET
from proxy_rig import Running, Target

HEADING = "## The time that a proxy adds to a login"
# Seconds of a round trip between proxy and backend.
ROUND_TRIP = 0.001
# In each round.
LOGINS = 10
TIMEOUT = 30
TLS = ssl._create_unverified_context()  # The proxies' certificates are self-signed.

BACKEND = Target("backend", "dovecot.conf", """
dovecot_config_version = 2.4.1
dovecot_storage_version = 2.4.1
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/dovecot.log
protocols = imap
listen = {address}
ssl_server_cert_file = {dir}/backend.pem
ssl_server_key_file = {dir}/backend.pem
login_trusted_networks = 192.0.2.0/24
mail_driver = maildir
mail_path = {dir}/mail/%{{user}}
mail_uid = nobody
mail_gid = nogroup
passdb static {{
  password = secret
}}
service imap-login {{
  restart_request_count = unlimited
  process_min_avail = 1
}}
service imap {{
  process_min_avail = 2
}}
""", ["dovecot", "-F", "-c", "{file}"], cpus="0")


def login_time(address: str) -> float:
    """Milliseconds from the connect to the answer to LOGIN."""
    began = time.monotonic()
    with imaplib.IMAP4_SSL(address, ssl_context=TLS, timeout=TIMEOUT) as imap:
        imap.login("ann", "secret")
        return (time.monotonic() - began) * 1000


def measure(builds: list[Target], names: set[str], rounds: int) -> dict[str, list[float]]:
    """The median of each round, by target."""
    others = [proxy_targets.haproxy([FAR], 993), proxy_targets.dovecot(FAR, 143)]
    text = proxy_targets.VERIFY + proxy_rig.HOMING.replace("{backends}", FAR)
    proxies = [*(dataclasses.replace(build, text=text) for build in builds),
               *(target for target in others if target.name in names)]
    with long_link.link(TIMEOUT * rounds + 300, ROUND_TRIP / 2) as hosts, contextlib.ExitStack() as stack:
        hosts[FAR].enter()
        net, _, host = FAR.rpartition(".")
        backend = stack.enter_context(Running(BACKEND, int(host) - 1, net))
        (backend.folder / "mail").mkdir()
        (backend.folder / "mail").chmod(0o777)
        hosts[NEAR].enter()
        addresses = {DIRECT.name: FAR}
        for number, target in enumerate(proxies):
            addresses[target.name] = stack.enter_context(Running(target, number, PROXY_NET)).address
        for address in addresses.values():
            login_time(address)
        found: dict[str, list[float]] = {name: [] for name in addresses}
        for target in proxy_rig.turns([DIRECT, *proxies], rounds):
            found[target.name].append(statistics.median(login_time(addresses[target.name]) for _ in range(LOGINS)))
    return found


def table(builds: list[Target], names: set[str], rounds: int) -> str:
    found = measure(builds, names, rounds)
    direct = found.pop(DIRECT.name)
    added = {name: [own - base for own, base in zip(times, direct, strict=True)] for name, times in found.items()}
    row = ["login", figures.spread(direct, "{:.1f}"), *(figures.spread(times, "{:+.1f}") for times in added.values())]
    return str(figures.table(["milliseconds", DIRECT.name, *added], [row]))


def write(text: str, rounds: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-proxy ONLY=delay`, {rounds} rounds of {LOGINS} logins in turns. "
         f"{proxy_rig.about_medians(rounds)} The backend is Dovecot 2.4 with a Maildir, a round trip of 1 ms away. "
         "The client is beside the proxies, and logs in at port 993. Homing and Dovecot's proxy reach the backend by "
         "STARTTLS, and HAProxy at port 993. All verify its certificate. A proxy's figure is what it adds to a direct "
         "login."),
    ], text)
