"""A small real site for loadgen: two Dovecot 2.4 on shared Maildirs, the proxies before them, and an MTA."""

import contextlib
import dataclasses
import http.server
import json
import os
import pathlib
import smtplib
import socketserver
import subprocess
import tempfile
import threading
import zlib
from collections.abc import Iterator
from typing import Any

import proxy_deliveries
import proxy_rig
import proxy_targets
from proxy_rig import DEBIAN, NET, Running, Target

BACKENDS = proxy_rig.BACKENDS[:2]
USERS = [f"user{number}@example.org" for number in range(200)]
NOBODY = 65534
MTA_PORT, AUTH_PORT, FAULTY_PORT = 2525, 8143, 2424

BACKEND = """
dovecot_config_version = 2.4.1
dovecot_storage_version = 2.4.1
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/dovecot.log
protocols = imap lmtp submission
listen = {address}
ssl = no
auth_allow_cleartext = yes
auth_username_format = %{{user}}
login_trusted_networks = 127.0.0.0/8
mail_driver = maildir
mail_home = SITE/mail/%{{user}}
mail_path = ~/Maildir
mail_uid = nobody
mail_gid = nogroup
mail_fsync = never
submission_relay_host = {auth}
submission_relay_port = 2525
imap_id_send {{
  remark = backend={address}
}}
passdb passwd-file {{
  passwd_file_path = SITE/passwd
}}
userdb static {{
  fields {{
    uid = nobody
  }}
}}
service imap-login {{
  restart_request_count = unlimited
}}
service submission-login {{
  restart_request_count = unlimited
}}
service lmtp {{
  inet_listener lmtp {{
    port = 24
  }}
}}
"""
HOMING_LISTENERS = """
[[listener]]
type = "submission"
address = "{address}:587"

[[listener]]
type = "lmtp"
address = "{address}:24"
allow = ["127.0.0.0/8"]
"""
NGINX_SUBMISSION = "server {{ listen {address}:587; protocol smtp; starttls on; xclient off; proxy_smtp_auth on; }}"
DOVECOT_SUBMISSION = """
protocols = imap lmtp submission
auth_username_format = %{{user}}
passdb passwd-file {{
  passwd_file_path = SITE/hosts
}}
service submission-login {{
  restart_request_count = unlimited
}}
"""
ROUND_ROBIN = "".join(f"    server b{number} {address}:143\n" for number, address in enumerate(BACKENDS))


def backend_of(user: str) -> str:
    """For the proxies that need a fixed backend for each user."""
    return BACKENDS[zlib.crc32(user.encode()) % len(BACKENDS)]


class NginxAuth(http.server.BaseHTTPRequestHandler):
    """The backends check the password."""

    def do_GET(self) -> None:
        self.send_response_only(200)
        self.send_header("Auth-Status", "OK")
        self.send_header("Auth-Server", backend_of(self.headers["Auth-User"]))
        self.send_header("Auth-Port", "587" if self.headers["Auth-Protocol"] == "smtp" else "143")
        self.end_headers()


class Relay(socketserver.StreamRequestHandler):
    """Takes mail by SMTP or LMTP for one recipient, and passes it on by LMTP before it answers."""

    disable_nagle_algorithm = True

    def pass_on(self, recipient: str, message: bytes) -> None:
        raise NotImplementedError

    def handle(self) -> None:
        recipient = ""
        with contextlib.suppress(ConnectionError):
            self.wfile.write(b"220 relay\r\n")
            while (line := self.rfile.readline().decode()) and not line.startswith("QUIT"):
                if line.startswith("RCPT"):
                    recipient = line.partition("<")[2].partition(">")[0]
                elif line.startswith("DATA"):
                    self.wfile.write(b"354 OK\r\n")
                    lines = iter(lambda: self.rfile.readline() or b".\r\n", b".\r\n")
                    self.pass_on(recipient, b"".join(lines))
                is_hello = line.startswith(("EHLO", "LHLO"))
                self.wfile.write(b"250-relay\r\n250 PIPELINING\r\n" if is_hello else b"250 2.0.0 OK\r\n")


def deliver(address: str, recipient: str, message: bytes) -> None:
    with smtplib.LMTP(address, 24, local_hostname="relay.invalid") as lmtp:
        lmtp.sendmail("", recipient, message)


class Mta(Relay):
    """Where the backends send submitted mail. It delivers through the proxy that is measured."""

    proxy = ""

    def pass_on(self, recipient: str, message: bytes) -> None:
        deliver(self.proxy, recipient, message)


class FaultyBackend(Relay):
    """A backend's LMTP port. It saves the next mail as often as `copies` says, and the others once."""

    copies: list[int]

    def pass_on(self, recipient: str, message: bytes) -> None:
        for _ in range(self.copies.pop() if self.copies else 1):
            deliver(self.request.getsockname()[0], recipient, message)


@dataclasses.dataclass(frozen=True)
class Site:
    """The running backends."""

    folder: pathlib.Path
    homing_program: pathlib.Path
    loadgen_program: pathlib.Path

    def with_paths(self, text: str) -> str:
        return text.replace("SITE", f"/tmp/{self.folder.name}")

    def homing(self, settings: str = "") -> Target:
        text = settings + proxy_rig.HOMING.replace("{backends}", " ".join(BACKENDS)) + HOMING_LISTENERS
        return dataclasses.replace(proxy_rig.homing(self.homing_program, "Homing"), text=text)

    def contenders(self) -> list[Target]:
        """nginx cannot route LMTP by recipient, so all its deliveries go to one backend."""
        nginx, dovecot = proxy_targets.nginx(), proxy_targets.dovecot(BACKENDS[0])
        static_passdb = dovecot.text[dovecot.text.index("passdb static"):dovecot.text.index("service imap-login")]
        dovecot_text = dovecot.text.replace(static_passdb, self.with_paths(DOVECOT_SUBMISSION))
        return [self.homing(),
                dataclasses.replace(nginx, text=nginx.text.replace("mail {{", "mail {{ " + NGINX_SUBMISSION)),
                dataclasses.replace(dovecot, name="Dovecot", text=dovecot_text)]

    def round_robin(self) -> Target:
        haproxy = proxy_targets.haproxy([])
        return dataclasses.replace(haproxy, text=haproxy.text + ROUND_ROBIN)

    @contextlib.contextmanager
    def proxy(self, target: Target) -> Iterator[Running]:
        with Running(target, 0) as running:
            Mta.proxy = running.address
            # The first logins at a new Homing wait for its test of the backends.
            self.run("run", running, ["imaps"], "--lookups=20 --warm-up=0")
            yield running

    def command(self, verb: str, proxy: Running, kinds: list[str], options: str) -> list[str]:
        """A command line of loadgen. It writes the result that `result` reads."""
        ports = {"imaps": 993, "lmtp": 24, "submission-starttls": 587}
        return ["taskset", "-c", "0", str(self.loadgen_program), verb, f"--accounts={self.folder}/accounts",
                *(f"--target={kind}:{proxy.address}:{ports[kind]}" for kind in kinds), "--tls-any",
                f"--source={NET}.10.0/24", f"--pid={proxy.process.pid}", f"--json={self.folder}/result.json",
                *options.split()]

    def run(self, verb: str, proxy: Running, kinds: list[str], options: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(verb, proxy, kinds, options), capture_output=True, text=True, check=False)

    def result(self) -> Any:
        return json.loads((self.folder / "result.json").read_text())


def serve(stack: contextlib.ExitStack, address: str, port: int, handler: type[socketserver.BaseRequestHandler]) -> None:
    server = stack.enter_context(proxy_deliveries.Server((address, port), handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    stack.callback(server.shutdown)


@contextlib.contextmanager
def site(homing: pathlib.Path, loadgen: pathlib.Path) -> Iterator[Site]:
    """Everything but the proxy has CPU 0. Needs root."""
    proxy_targets.install()
    proxy_rig.descriptors()
    with contextlib.ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, os.sched_getaffinity(0))
        os.sched_setaffinity(0, {0})
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="day-", dir=DEBIAN / "tmp")))
        folder.chmod(0o755)
        (folder / "mail").mkdir()
        os.chown(folder / "mail", NOBODY, NOBODY)
        (folder / "accounts").write_text("".join(f"{user}:secret\n" for user in USERS))
        (folder / "passwd").write_text("".join(f"{user}:{{PLAIN}}secret\n" for user in USERS))
        (folder / "hosts").write_text("".join(
            f"{user}:::::::nopassword=y proxy=y host={backend_of(user)}\n" for user in USERS))
        made = Site(folder, homing, loadgen)
        serve(stack, BACKENDS[0], MTA_PORT, Mta)
        serve(stack, BACKENDS[0], AUTH_PORT, NginxAuth)
        FaultyBackend.copies = []
        backend = Target("backend", "dovecot.conf", made.with_paths(BACKEND), ["dovecot", "-F", "-c", "{file}"],
                         cpus="0", ports=(143, 587, 24))
        for number, address in enumerate(BACKENDS):
            stack.enter_context(Running(backend, number, f"{NET}.2"))
            serve(stack, address, FAULTY_PORT, FaultyBackend)
        yield made
