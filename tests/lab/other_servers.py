#!/usr/bin/env python3
"""Homing's mail proxy before Cyrus IMAP and before Courier: other_servers.py [cyrus|courier]...

Exim also delivers through Homing to Cyrus, with the lines of docs/guides/delivery.md. And Cyrus stands beside
this machine's Dovecot, each in a tag.

Needs root. Each server is Debian 12's, in a root directory of its own that is made once; what is written there later is
kept in memory. Servers, Homing and clients run in namespaces of their own, for processes, mounts and the network. All
of it ends with this program.

    HOMING                  the program; without it target/debug/homing
    HOMING_DEBIAN_MIRROR    where debootstrap gets Debian from
"""

from __future__ import annotations

import base64
import imaplib
import json
import os
import poplib
import re
import smtplib
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from page_blocks import block
from parts.namespaces import ip, mount
from parts.ports import greeting
from parts.waiting import Failure, Wait

CACHE = Path("/var/cache/homing/others")
# Where the root directory with its layer in memory is, in this program's mount namespace alone.
ROOT = CACHE / "run/root"
WORK = CACHE / "run"
PROXY = "127.0.0.2"
# A second proxy, which is down.
DEAD_PROXY = "127.0.0.3"
# Seconds; everything that is waited for.
PATIENCE = 60.0
ENVIRONMENT = {
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LC_ALL": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
}

wait_until = Wait(PATIENCE, 0.1, Failure).until


@dataclass(frozen=True)
class User:
    """Somebody with a mailbox."""

    name: str
    password: str


ANN = User("ann@example.org", 'a "quoted" back\\slash')
BEN = User("ben", "secret")
CLEO = User("cleo", "pässwörd")
USERS = (ANN, BEN, CLEO)
# Cyrus lets its administrators log in for others, and offers them UNAUTHENTICATE.
ADMIN = User("admin", "sesame")


def message(user: User) -> bytes:
    """What is delivered to a user."""
    lines = ["From: shop@example.org", f"Subject: For {user.name}", "", "Hello.", ".", "..two dots", "From here", ""]
    return "\r\n".join(lines).encode()


# ---- Root directories ------------------------------------------------------------------------------------------------


def in_root(root: Path, *command: str, text: str = "") -> None:
    """Runs a command there. Raises Failure with what it says if it fails."""
    # Not a pipe: a daemon would keep it open.
    with tempfile.TemporaryFile("w+") as said:
        inside = ["chroot", str(root), *command]
        done = subprocess.run(inside, env=ENVIRONMENT, input=text, stdout=said, stderr=said, text=True, check=False)
        said.seek(0)
        if done.returncode != 0:
            raise Failure(f"{command[0]} failed in {root}:\n{said.read()[-3000:]}")


def make_root(name: str, packages: str) -> None:
    """A Debian with these packages: made beside its place, and moved there when it is whole."""
    mirror = os.environ.get("HOMING_DEBIAN_MIRROR", "http://deb.debian.org/debian")
    new = CACHE / f"{name}.new"
    CACHE.mkdir(parents=True, exist_ok=True)
    subprocess.run(["rm", "-rf", "--one-file-system", new], check=True)
    with open(CACHE / f"{name}.log", "w", encoding="utf-8") as log:
        command = ["debootstrap", "--variant=minbase", "bookworm", str(new), mirror]
        made = subprocess.run(command, stdout=log, stderr=log, check=False)
    if made.returncode != 0:
        raise Failure(f"debootstrap failed; see {log.name}. Another mirror: HOMING_DEBIAN_MIRROR=http://…")
    # No service starts in there.
    policy = new / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    # A mirror may stand still longer than Debian's lists are valid.
    in_root(new, "apt-get", "-o", "Acquire::Check-Valid-Until=false", "update", "-q")
    in_root(new, "apt-get", "install", "-q", "-y", "--no-install-recommends", *packages.split())
    in_root(new, "apt-get", "clean")
    new.rename(CACHE / name)


def layer_over(name: str) -> None:
    """Puts a layer in memory over a root directory."""
    mount("-t", "tmpfs", "-o", "mode=0755", "tmpfs", WORK)
    upper, work = WORK / "upper", WORK / "work"
    for directory in (upper, work, ROOT):
        directory.mkdir()
    mount("-t", "overlay", "-o", f"lowerdir={CACHE / name},upperdir={upper},workdir={work}", "overlay", ROOT)
    mount("-t", "proc", "proc", ROOT / "proc")


def keep_log(path: Path, log: Path) -> None:
    """Is the syslog of a root directory."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    listener.bind(str(path))
    path.chmod(0o666)

    def work() -> None:
        with open(log, "ab", buffering=0) as file:
            while line := listener.recv(65536):
                file.write(line.rstrip(b"\0\n") + b"\n")

    threading.Thread(target=work, daemon=True).start()


# ---- Servers ---------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Server:
    """A kind of mail server."""

    address: str
    # Below CACHE. Other packages need another name.
    root: str
    packages: str
    start: Callable[[str], None]


def backends(address: str) -> list[str]:
    """The addresses at which one server plays several backends; the first is its own."""
    return [address.replace("127.0.0.", f"127.0.{number}.") for number in range(6)]


def no_plain(address: str) -> str:
    """The address at which the same server does not offer PLAIN."""
    return address.replace("127.0.0.", "127.0.9.")


def append(file: Path, text: str) -> None:
    """Adds to the end of a file."""
    with open(file, "a", encoding="utf-8") as out:
        out.write(text)


def configure_cyrus(settings: dict[str, str]) -> Path:
    """Changes these settings in imapd.conf, and returns that file."""
    file = ROOT / "etc/imapd.conf"
    # It refuses a file that has a setting twice.
    lines = [line for line in file.read_text().splitlines() if line.partition(":")[0] not in settings]
    lines += [f"{name}: {value}" for name, value in settings.items()]
    file.write_text("\n".join(lines) + "\n")
    return file


def start_cyrus(address: str, users: tuple[User, ...] = USERS) -> None:
    """Cyrus with Debian's settings but for these, and with users in a file."""
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=backend.example"
    files = ["-keyout", f"{ROOT}/etc/mail.key", "-out", f"{ROOT}/etc/mail.pem"]
    subprocess.run([*make.split(), *files], check=True, capture_output=True)
    settings = {
        "servername": "backend.example",
        "virtdomains": "userid",
        "admins": ADMIN.name,
        "sasl_mech_list": "PLAIN LOGIN",
        "tls_server_cert": "/etc/mail.pem",
        "tls_server_key": "/etc/mail.key",
        # Else a user may log in by POP3 once a minute.
        "popminpoll": "0",
        # Else it would hide a mail that comes twice.
        "duplicatesuppression": "no",
    }
    file = configure_cyrus(settings)
    (ROOT / "etc/no-plain.conf").write_text(file.read_text().replace("PLAIN LOGIN", "LOGIN"))
    places = [*((backend, "") for backend in backends(address)), (no_plain(address), " -C /etc/no-plain.conf")]
    # With -a Cyrus takes deliveries without AUTH.
    programs = [("imap", "imapd", 143), ("pop", "pop3d", 110), ("sieve", "timsieved", 4190), ("lmtp", "lmtpd -a", 24)]
    services = "\n".join(
        f'    {name}{number} cmd="{program}{options}" listen="{backend}:{port}"'
        for number, (backend, options) in enumerate(places)
        for name, program, port in programs
    )
    (ROOT / "etc/cyrus.conf").write_text(
        f"""START {{
    recover cmd="/usr/sbin/cyrus ctl_cyrusdb -r"
}}
SERVICES {{
{services}
}}
"""
    )
    for user in (*users, ADMIN):
        name, _, domain = user.name.partition("@")
        in_root(ROOT, "saslpasswd2", "-p", "-c", "-u", domain or "backend.example", name, text=user.password)
    in_root(ROOT, "chown", "cyrus", "/etc/mail.key", "/etc/sasldb2")
    in_root(ROOT, "install", "-d", "-o", "cyrus", "-g", "mail", "/run/cyrus", "/run/cyrus/socket")
    in_root(ROOT, "cyrmaster", "-d")


def start_courier(address: str, users: tuple[User, ...] = USERS) -> None:
    """Courier as it is installed, but for its address, and for users in a file."""
    settings = ROOT / "etc/courier"
    for kind, port in (("imapd", 143), ("pop3d", 110)):
        ports = ",".join(f"{backend}.{port}" for backend in backends(address))
        # All readers have the address of the proxy.
        append(settings / kind, f"PORT={ports}\nMAXPERIP=40\n")
    append(settings / "authdaemonrc", 'authmodulelist="authuserdb"\n')
    lines = ""
    for user in users:
        home = f"/srv/{user.name}"
        command = ["openssl", "passwd", "-6", "-stdin"]
        digest = subprocess.run(command, input=user.password, capture_output=True, text=True, check=True).stdout.strip()
        # Debian's user "mail": for one without a name gamin hangs, and all logins with it.
        lines += f"{user.name}\tuid=8|gid=8|home={home}|mail={home}/Maildir|systempw={digest}\n"
        in_root(ROOT, "install", "-d", "-o", "mail", "-g", "mail", home)
        in_root(ROOT, "setpriv", "--reuid=mail", "--regid=mail", "--clear-groups", "maildirmake", f"{home}/Maildir")
    append(settings / "userdb", lines)
    (settings / "userdb").chmod(0o600)
    in_root(ROOT, "makeuserdb")
    in_root(ROOT, "install", "-d", "-o", "courier", "-g", "courier", "/run/courier", "/run/courier/authdaemon")
    for daemon in ("authdaemond", "imapd", "pop3d"):
        in_root(ROOT, daemon, "start")
    for kind, port in (("imapd", 143), ("pop3d", 110)):
        own = f"PORT={no_plain(address)}.{port}\nPIDFILE=/run/courier/{kind}-no-plain.pid\n"
        lists = 'IMAP_CAPABILITY_TLS="$IMAP_CAPABILITY"\nPOP3AUTH_TLS=LOGIN\n'
        append(settings / kind, own + lists)
        in_root(ROOT, kind, "start")


SERVERS = {
    "cyrus": Server("127.0.0.11", "cyrus-exim", "exim4-daemon-light cyrus-imapd cyrus-pop3d sasl2-bin", start_cyrus),
    "courier": Server(
        "127.0.0.12",
        "courier-pipe",
        "msmtp-mta courier-imap courier-pop courier-authlib-userdb courier-authlib-pipe",
        start_courier,
    ),
}


DOVECOT = "127.0.0.13"


def start_dovecot() -> str:
    """A Dovecot for CLEO, on other ports and behind PROXY headers. Returns Homing's settings for it and for Cyrus."""
    ports = {"imap": 1143, "imaps": 0, "pop3": 1110, "pop3s": 0, "lmtp": 1024}
    text = f"""base_dir = {WORK}/dovecot
state_dir = {WORK}/dovecot
log_path = {WORK}/dovecot.log
listen = {DOVECOT}
protocols = imap pop3 lmtp
ssl = no
disable_plaintext_auth = no
haproxy_trusted_networks = 127.0.0.0/8
mail_location = maildir:{WORK}/mail/%u
passdb {{\n driver = static\n args = password={CLEO.password}\n}}
userdb {{\n driver = static\n args = uid=nobody gid=nogroup\n}}
"""
    for name, port in ports.items():
        service = name if name == "lmtp" else f"{name.removesuffix('s')}-login"
        text += f"service {service} {{\n inet_listener {name} {{\n port = {port}\n haproxy = yes\n }}\n}}\n"
    (WORK / "dovecot.conf").write_text(text, encoding="utf-8")
    (WORK / "map").write_text(f"{CLEO.name} dovecot\n* cyrus\n")
    subprocess.run(["install", "-d", "-o", "nobody", WORK / "mail"], check=True)
    subprocess.run(["dovecot", "-c", WORK / "dovecot.conf"], check=True)
    return f"""user_map = "{WORK}/map"
state_path = "{WORK}/state/state"
{LMTP_LISTENER}
[[tag]]
name = "dovecot"
imap_backend_port = 1143
pop3_backend_port = 1110
lmtp_backend_port = 1024
mail_backend_haproxy = true"""


def wait_greetings(address: str) -> None:
    """Raises Failure if a server does not begin to serve both protocols."""
    wait_until(f"{address} serves IMAP and POP3", lambda: all(greeting(address, port, 5) for port in (143, 110)))


# ---- Homing ----------------------------------------------------------------------------------------------------------

SETTINGS = WORK / "homing.toml"


@contextmanager
def homing(program: str, servers: list[str], settings: str = "") -> Iterator[None]:
    """Runs the proxy before these backends, with further settings. Raises Failure if it does not begin to serve."""
    listeners = [("imap", 143), ("imap", 993), ("pop3", 110), ("pop3", 995)]
    text = f'director_mail_servers = "{" ".join(servers)}"\nuser = "nobody"\ncores = 1\n{settings}\n'
    for kind, port in listeners:
        text += f'[[listener]]\ntype = "{kind}"\naddress = "{PROXY}:{port}"\n'
    text += f'[[listener]]\ntype = "admin"\npath = "{WORK}/admin"\n'
    SETTINGS.write_text(text)
    with open(WORK / "homing.log", "wb") as log:
        process = subprocess.Popen([program, "run", "--config", SETTINGS], stdout=log, stderr=log)
    try:
        wait_greetings(PROXY)
        yield
    finally:
        process.terminate()
        try:
            process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            process.kill()


def order(program: str, *words: str) -> list[dict[str, object]]:
    """What a command of operators answers. Raises Failure if it fails."""
    command = [program, "--config", str(SETTINGS), "--json", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    if done.returncode != 0:
        raise Failure(f"homing {' '.join(words)}: {done.stderr}")
    answer = json.loads(done.stdout)
    return answer if isinstance(answer, list) else [answer]


# ---- Mail readers ----------------------------------------------------------------------------------------------------


def tls() -> ssl.SSLContext:
    """Certificates are not what is tested."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def imap(address: str, port: int = 143) -> imaplib.IMAP4:
    """A connection with TLS, before its login."""
    if port == 993:
        return imaplib.IMAP4_SSL(address, port, ssl_context=tls(), timeout=PATIENCE)
    reader = imaplib.IMAP4(address, port, timeout=PATIENCE)
    reader.starttls(tls())
    return reader


def imap_in(address: str, user: User) -> imaplib.IMAP4:
    """A session, by AUTHENTICATE PLAIN."""
    reader = imap(address)
    reader.authenticate("PLAIN", lambda _: f"\0{user.name}\0{user.password}".encode())
    return reader


def login_by_literal(reader: imaplib.IMAP4, user: User) -> None:
    """LOGIN whose password is a literal."""
    reader.literal = user.password.encode()  # type: ignore[assignment]
    status, words = reader._simple_command("LOGIN", user.name)
    if status != "OK":
        raise Failure(f"{user.name}: {status} {words}")
    reader.state = "AUTH"


def imap_mail(reader: imaplib.IMAP4) -> list[bytes]:
    """All that there is in the inbox: texts, numbers, dates."""
    status, words = reader.select(readonly=True)
    if status != "OK":
        raise Failure(f"SELECT: {words}")
    _, found = reader.uid("fetch", "1:*", "(UID INTERNALDATE RFC822.SIZE BODY.PEEK[])")
    return [part for item in found for part in (item if isinstance(item, tuple) else (item,)) if part]


def pop3(address: str, port: int = 110) -> poplib.POP3:
    """A connection with TLS, before its login."""
    if port == 995:
        return poplib.POP3_SSL(address, port, context=tls(), timeout=PATIENCE)
    reader = poplib.POP3(address, port, timeout=PATIENCE)
    reader.stls(tls())
    return reader


def pop3_in(address: str, user: User, port: int = 110) -> poplib.POP3:
    """A session."""
    reader = pop3(address, port)
    reader.user(user.name)
    reader.pass_(user.password)
    return reader


def must_be(what: str, found: object, expected: object) -> None:
    """Raises Failure if it is not."""
    if found != expected:
        raise Failure(f"{what}: {found!r}, not {expected!r}")


# ---- Checks: each line that is printed is the text of a function -----------------------------------------------------


@dataclass(frozen=True)
class Stage:
    """Homing, and the server behind it."""

    program: str
    server: str


def is_healthy(stage: Stage) -> None:
    """health checks of both protocols find the server well"""

    def states() -> list[object]:
        return [check["state"] for check in order(stage.program, "backend", "health")]

    wait_until("two checks say 'up'", lambda: states() == ["up", "up"])


def starttls(stage: Stage) -> None:
    """IMAP with STARTTLS, passwords in quotes"""
    for user in (ANN, BEN):
        reader = imap(PROXY)
        reader.login(user.name, user.password)
        must_be(f"{user.name}'s mail", message(user) in imap_mail(reader), True)
        reader.logout()


def literals(stage: Stage) -> None:
    """IMAP with TLS from the first byte, passwords as literals"""
    for user in USERS:
        reader = imap(PROXY, 993)
        login_by_literal(reader, user)
        must_be(f"{user.name}'s mail", message(user) in imap_mail(reader), True)
        reader.logout()


def sasl(stage: Stage) -> None:
    """IMAP with AUTHENTICATE PLAIN"""
    for user in USERS:
        reader = imap_in(PROXY, user)
        must_be(f"{user.name}'s mail", message(user) in imap_mail(reader), True)
        reader.logout()


def pop(stage: Stage) -> None:
    """POP3 with STLS, and with TLS from the first byte"""
    for port in (110, 995):
        for user in USERS:
            reader = pop3_in(PROXY, user, port)
            must_be(f"{user.name}'s mail", reader.retr(1)[1], message(user).split(b"\r\n")[:-1])
            reader.quit()


def wrong_imap(stage: Stage) -> None:
    """IMAP refuses a wrong password, and takes the right one after it"""
    reader = imap(PROXY)
    try:
        reader.login(ANN.name, BEN.password)
        raise Failure("a wrong password was accepted")
    except imaplib.IMAP4.error as error:
        must_be("the answer", str(error), "b'[AUTHENTICATIONFAILED] Authentication failed.'")
    reader.login(ANN.name, ANN.password)
    reader.logout()


def wrong_pop3(stage: Stage) -> None:
    """POP3 refuses a wrong password, and takes the right one after it"""
    reader = pop3(PROXY)
    reader.user(ANN.name)
    try:
        reader.pass_(BEN.password)
        raise Failure("a wrong password was accepted")
    except poplib.error_proto as error:
        must_be("the answer", str(error), "b'-ERR [AUTH] Authentication failed.'")
    reader.user(ANN.name)
    reader.pass_(ANN.password)
    reader.quit()


def same_capabilities(stage: Stage) -> None:
    """the answer to an IMAP login lists what the server itself offers then, or nothing"""
    proxied, direct = imap(PROXY), imap(stage.server)
    for reader in (proxied, direct):
        # Drops the lists from before the login.
        reader.response("CAPABILITY")
        reader.login(BEN.name, BEN.password)
    told = proxied.response("CAPABILITY")[1][-1] or b""
    direct_told = direct.response("CAPABILITY")[1][-1]
    offered = direct.capability()[1][0]

    def useful(words: bytes) -> list[bytes]:
        """Nobody can log in once more."""
        return sorted(word for word in words.split() if not word.startswith(b"AUTH="))

    if told or direct_told:
        must_be("the list", useful(told), useful(offered))
    must_be("the answer to CAPABILITY", proxied.capability()[1], [offered])


def true_capabilities(stage: Stage) -> None:
    """before the login IMAP and POP3 list what the server itself lists then"""

    def passed_on(client: imaplib.IMAP4) -> set[str]:
        """Without those that are Homing's own."""
        return {it for it in client.capabilities if not re.match("AUTH=|SASL-IR|COMPRESS=|STARTTLS", it)}

    must_be("IMAP", passed_on(imap(PROXY)), passed_on(imap(stage.server)))
    proxied, direct = (pop3(address).capa() for address in (PROXY, stage.server))
    for name in ("TOP", "UIDL", "PIPELINING", "RESP-CODES", "AUTH-RESP-CODE", "EXPIRE", "LOGIN-DELAY"):
        must_be(f"POP3's {name}", proxied.get(name), direct.get(name))


def without_plain(stage: Stage) -> None:
    """a server without PLAIN takes all passwords, by LOGIN with literals, USER or the LOGIN mechanism"""
    must_be("the server offers PLAIN", "AUTH=PLAIN" in imap(stage.server).capabilities, False)
    sasl(stage)
    pop(stage)


def sieve_without_plain(stage: Stage) -> None:
    """ManageSieve logs in by the LOGIN mechanism"""
    login = base64.b64encode(f"\0{CLEO.name}\0{CLEO.password}".encode())
    with socket.create_connection((PROXY, 4190), PATIENCE) as connection, connection.makefile("rb") as file:
        for line in (b"", b'AUTHENTICATE "PLAIN" "%s"\r\n' % login, b"LISTSCRIPTS\r\n"):
            connection.sendall(line)
            must_be(f"the answer to {line[:9]!r}", next(it for it in file if not it.startswith(b'"'))[:2], b"OK")


def same_imap(stage: Stage) -> None:
    """mailboxes and messages are those that the server itself shows by IMAP"""
    for user in USERS:
        proxied, direct = imap_in(PROXY, user), imap_in(stage.server, user)
        must_be("NAMESPACE", proxied.namespace(), direct.namespace())
        must_be("LIST", proxied.list(), direct.list())
        must_be("messages", imap_mail(proxied), imap_mail(direct))


def same_pop3(stage: Stage) -> None:
    """capabilities and messages are those that the server itself shows by POP3"""

    def seen(address: str) -> list[object]:
        reader = pop3_in(address, ANN)
        # One session at a time: POP3 locks the mailbox.
        found: list[object] = [reader.capa(), reader.stat(), reader.uidl(), reader.retr(1)]
        reader.quit()
        return found

    must_be("what a reader sees", seen(PROXY), seen(stage.server))


def large(stage: Stage) -> None:
    """a message of 3 MB that is written through Homing is whole on the server"""
    text = b"Subject: large\r\n\r\n" + b"".join(b"%070d\r\n" % line for line in range(42_000))
    writer = imap_in(PROXY, BEN)
    must_be("APPEND", writer.append("INBOX", "", "", text)[0], "OK")
    writer.logout()
    must_be("the message is there", text in imap_mail(imap_in(stage.server, BEN)), True)


def kick(stage: Stage) -> None:
    """`homing user sessions` lists a session, and `homing kick` ends it and no other"""
    ann, ben = imap_in(PROXY, ANN), imap_in(PROXY, BEN)
    found = order(stage.program, "user", "sessions", "--local", ANN.name)
    shown = [(session["user"], session["protocol"], session["backend"]) for session in found]
    must_be("ann's sessions", shown, [(ANN.name, "imap", stage.server)])
    order(stage.program, "kick", ANN.name)
    must_be("what ann reads", ann.sock.recv(1), b"")
    must_be("ben's NOOP", ben.noop()[0], "OK")
    must_be("ann's sessions", order(stage.program, "user", "sessions", "--local", ANN.name), [])


def quiet(stage: Stage) -> None:
    """Homing's log has no password and no error"""
    log = (WORK / "homing.log").read_text(encoding="utf-8")
    for user in USERS:
        must_be(f"{user.name}'s password is there", user.password in log, False)
    must_be("errors", re.findall(r".*\bERROR\b.*", log), [])


def connected_backends() -> set[str]:
    """The addresses at which the server has IMAP connections, as the kernel lists them."""
    command = ["ss", "-Htn", "state", "established", "sport = :143"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    return {line.split()[2].removesuffix(":143") for line in lines} - {PROXY}


def plain_login(authorized: str, name: str, password: str) -> imaplib.IMAP4:
    """A session by AUTHENTICATE PLAIN, with an authorization name."""
    client = imap(PROXY)
    client.authenticate("PLAIN", lambda _: f"{authorized}\0{name}\0{password}".encode())
    return client


def must_share_backend(user: User, logins: list[tuple[str, str, str]]) -> None:
    """Raises Failure unless all these logins open the user's mailbox, at one address."""
    clients = [plain_login(*login) for login in logins]
    for client, login in zip(clients, logins, strict=True):
        must_be(f"the mail of {login[:2]}", message(user) in imap_mail(client), True)
    # A health check may be connected for a moment.
    wait_until(f"{user.name} is at one backend", lambda: len(connected_backends()) == 1)
    for client in clients:
        client.logout()


def blanks(stage: Stage) -> None:
    """a name with blanks around it opens the same mailbox at the same backend"""
    for user in USERS:
        forms = [user.name, f"{user.name} ", f" {user.name}", f" {user.name}  "]
        must_share_backend(user, [("", form, user.password) for form in forms])


def cyrus_names(stage: Stage) -> None:
    """capitals, % for @ and a master login lead to the same backend"""
    forms = ["ann@example.org", "Ann@EXAMPLE.org", "ann%example.org", "ANN%example.org "]
    must_share_backend(ANN, [("", form, ANN.password) for form in forms])
    master = [(form, ADMIN.name, ADMIN.password) for form in ("ben", "Ben ")]
    must_share_backend(BEN, [("", BEN.name, BEN.password), *master])


def imap_unauthenticate(stage: Stage) -> None:
    """an administrator is refused COMPRESS, and UNAUTHENTICATE ends the session, also in a false literal"""
    for command in (b"a UNAUTHENTICATE\r\n", b'a SELECT "{18+}\r\nb UNAUTHENTICATE\r\n'):
        direct, proxied = imap_in(stage.server, ADMIN), imap_in(PROXY, ADMIN)
        direct.send(command + b"z LOGOUT\r\n")
        must_be("the server runs it", re.search(rb"(?m)^[ab] OK", direct.file.read()) is not None, True)
        proxied.send(b"c COMPRESS DEFLATE\r\n")
        must_be("the answer to COMPRESS", proxied.readline()[:5], b"c BAD")
        must_be("NOOP", proxied.noop()[0], "OK")
        proxied.send(command)
        must_be("what the client reads", proxied.file.read(), b"* BYE UNAUTHENTICATE is not allowed after login\r\n")
    user = imap_in(PROXY, BEN)
    user.send(b"c COMPRESS DEFLATE\r\n")
    must_be("the answer to a user's COMPRESS", user.readline()[:4], b"c OK")
    user.shutdown()


def sieve_unauthenticate(stage: Stage) -> None:
    """UNAUTHENTICATE ends a ManageSieve session, also within a line"""
    login = base64.b64encode(f"\0{BEN.name}\0{BEN.password}".encode())
    for command in (b"UNAUTHENTICATE\r\n", b"NOOP 5 UNAUTHENTICATE\r\n"):
        with socket.create_connection((PROXY, 4190), PATIENCE) as connection, connection.makefile("rb") as file:
            for line in (b"", b'AUTHENTICATE "PLAIN" "%s"\r\n' % login, b'PUTSCRIPT "a" {5+}\r\nstop;\r\n'):
                connection.sendall(line)
                answer = next(it for it in file if not it.startswith(b'"'))
                must_be(f"the answer to {line[:9]!r}", answer[:2], b"OK")
            connection.sendall(command)
            must_be("what the client reads", file.read(), b'BYE "UNAUTHENTICATE is not allowed after login"\r\n')


def ignored_name(stage: Stage) -> None:
    """the server ignores an authorization name, and mail_master_logins = false refuses one"""
    direct = imap(stage.server)
    direct.authenticate("PLAIN", lambda _: f"{CLEO.name}\0{BEN.name}\0{BEN.password}".encode())
    must_be("the server opens ben's mailbox", message(BEN) in imap_mail(direct), True)
    direct.logout()
    must_share_backend(BEN, [(form, BEN.name, BEN.password) for form in ("", BEN.name)])
    try:
        plain_login(CLEO.name, BEN.name, BEN.password)
        raise Failure("the authorization name was accepted")
    except imaplib.IMAP4.error as error:
        must_be("the code", "[AUTHORIZATIONFAILED]" in str(error), True)


def copies(stage: Stage, user: User, text: bytes) -> int:
    """How many messages of a user end with a text."""
    client = imap_in(stage.server, user)
    found = sum(part.endswith(text) for part in imap_mail(client))
    client.logout()
    return found


def exim_delivers(stage: Stage) -> None:
    """Exim delivers each mail once and whole, though one proxy is down, and bounces only the unknown recipient"""
    settings = ROOT / "etc/exim4/exim4.conf"
    # The proxies have addresses of this machine.
    router = block("docs/guides/delivery.md", "exim-router", "manualroute") + "  self = send\n"
    router = router.replace("10.1.0.2", PROXY).replace("10.1.0.3", DEAD_PROXY)
    transport = block("docs/guides/delivery.md", "exim-transport", "lmtp")
    main = "primary_hostname = mx.example.org\nkeep_environment =\n"
    retry = "begin retry\n* * F,1h,1m\n"
    settings.write_text(f"{main}begin routers\n{router}begin transports\n{transport}{retry}")
    bodies = [f"Mail {number}\n.\n..\nGrüße\n" + ("x" * 70 + "\n") * 3000 * number for number in range(12)]
    bodies += [f"Line {length}\n" + "x" * length + "\n" for length in (2000, 100_000)]
    for body in bodies:
        # Else Exim remembers which proxy is down.
        in_root(ROOT, "rm", "-rf", "/var/spool/exim4/db")
        recipients = ["nobody@example.org", ANN.name]
        in_root(ROOT, "exim4", "-odf", "-oi", "-f", "<>", *recipients, text=f"Subject: By Exim\n\n{body}")
    for body in bodies:
        must_be(f"copies of {body.splitlines()[0]}", copies(stage, ANN, body.replace("\n", "\r\n").encode()), 1)
    log = (ROOT / "var/log/exim4/mainlog").read_text(encoding="utf-8")
    must_be("deliveries", len(re.findall(rf" => {ANN.name} .* H={PROXY} ", log)), len(bodies))
    must_be("refusals", len(re.findall(r" \*\* nobody@example.org .* 550[ -]", log)), len(bodies))


def cyrus_receives(stage: Stage) -> None:
    """a message for users of several backends is stored once for each, also with a detail"""
    # Cyrus adds headers.
    body = b"\r\n\r\n.\r\n..\r\nFor all.\r\n"
    text = b"Subject: For all" + body
    with smtplib.LMTP(PROXY, 24, "mx.example.org", timeout=PATIENCE) as client:
        client.ehlo()
        must_be("MAIL", client.mail("shop@example.org", [f"SIZE={len(text)}", "BODY=8BITMIME"])[0], 250)
        names = [ANN.name, "nobody", "ben+shop", CLEO.name]
        must_be("RCPT", [client.rcpt(name)[0] for name in names], [250, 550, 250, 250])
        must_be("DATA", [client.data(text)[0], client.getreply()[0], client.getreply()[0]], [250] * 3)
    must_be("copies", [copies(stage, user, body) for user in USERS], [1] * 3)


def lmtp_is_healthy(stage: Stage) -> None:
    """the default check of LMTP finds the server well"""

    def states() -> set[object]:
        return {check["state"] for check in order(stage.program, "backend", "health") if check["check"] == "lmtp-24"}

    wait_until("the checks say 'up'", lambda: states() == {"up"})


def beside_dovecot(stage: Stage) -> None:
    """beside a Dovecot each user's mail is at the user's own server, and clients are offered what both have"""
    body = b"\r\n\r\nFor two tags.\r\n"
    with smtplib.LMTP(PROXY, 24, "mx.example.org", timeout=PATIENCE) as client:
        for user in (BEN, CLEO):
            client.sendmail("shop@example.org", user.name, b"Subject: Tags" + body)
    through = Stage(stage.program, PROXY)
    must_be("copies through Homing", [copies(through, user, body) for user in (BEN, CLEO)], [1, 1])
    must_be("copies at Cyrus", [copies(stage, user, body) for user in (BEN, CLEO)], [1, 0])
    must_be("cleo's mail by POP3", pop3_in(PROXY, CLEO).stat()[0], 1)
    # The ways to log in are Homing's own.
    before = {it for it in imap(PROXY).capabilities if not it.startswith(("AUTH=", "SASL-IR"))}
    cyrus, dovecot = (set(imap_in(PROXY, user).capability()[1][0].decode().upper().split()) for user in (BEN, CLEO))
    must_be("what only one has", [bool(cyrus - dovecot), bool(dovecot - cyrus)], [True, True])
    must_be("offers that one lacks", before & (cyrus ^ dovecot), set())
    wait_until("six checks say 'up'",
               lambda: [it["state"] for it in order(stage.program, "backend", "health")] == ["up"] * 6)


LMTP_LISTENER = f'[[listener]]\ntype = "lmtp"\naddress = "{PROXY}:24"\nallow = ["127.0.0.0/8"]'
LMTP_CHECKS = (exim_delivers, cyrus_receives, lmtp_is_healthy, quiet)
SIEVE_LISTENER = f'[[listener]]\ntype = "managesieve"\naddress = "{PROXY}:4190"'
# At the address without PLAIN: for each server its settings and its checks.
LOGIN_CHECKS = {"cyrus": (SIEVE_LISTENER, (without_plain, sieve_without_plain)), "courier": ("", (without_plain,))}
# With several backends: for each server its settings and its checks.
NAME_CHECKS = {
    "cyrus": (
        f'auth_username_translation = "%@"\n{SIEVE_LISTENER}',
        (blanks, cyrus_names, imap_unauthenticate, sieve_unauthenticate),
    ),
    "courier": ("mail_master_logins = false", (blanks, ignored_name)),
}
CHECKS = (
    is_healthy,
    starttls,
    literals,
    sasl,
    pop,
    wrong_imap,
    wrong_pop3,
    same_capabilities,
    true_capabilities,
    same_imap,
    same_pop3,
    large,
    kick,
    quiet,
)
FAULTS = (Failure, OSError, EOFError, subprocess.SubprocessError, imaplib.IMAP4.error, poplib.error_proto)


def check_all(name: str, program: str) -> bool:
    """Starts a server and runs all checks. Raises a fault if the server does not work by itself."""
    server = SERVERS[name]
    layer_over(server.root)
    keep_log(ROOT / "dev/log", WORK / "server.log")
    server.start(server.address)
    wait_greetings(server.address)
    wait_greetings(no_plain(server.address))
    for user in USERS:
        writer = imap_in(server.address, user)
        must_be("APPEND", writer.append("INBOX", "", "", message(user))[0], "OK")
        writer.logout()
    is_good = True
    rounds = [
        ([server.address], "", CHECKS),
        (backends(server.address), *NAME_CHECKS[name]),
        ([no_plain(server.address)], *LOGIN_CHECKS[name]),
    ]
    if name == "cyrus":
        rounds.append((backends(server.address), LMTP_LISTENER, LMTP_CHECKS))
        rounds.append(([f"{server.address}@cyrus", f"{DOVECOT}@dovecot"], start_dovecot(), (beside_dovecot, quiet)))
    for servers, settings, checks in rounds:
        with homing(program, servers, settings):
            for check in checks:
                try:
                    check(Stage(program, servers[0].partition("@")[0]))
                    print(f"ok      {name}: {check.__doc__}", flush=True)
                except FAULTS as error:
                    is_good = False
                    print(f"FAILED  {name}: {check.__doc__}: {error}", flush=True)
    return is_good


def show_logs() -> None:
    """The ends of all logs."""
    for log in (WORK / "server.log", WORK / "dovecot.log", WORK / "homing.log", ROOT / "var/log/exim4/mainlog"):
        if log.exists():
            lines = log.read_text(encoding="utf-8", errors="replace").splitlines()[-40:]
            print(f"---- {log.name}", *lines, sep="\n", file=sys.stderr)


def main() -> None:
    """Makes what is missing, then begins once more in namespaces of its own."""
    is_inside = sys.argv[1:2] == ["--inside"]
    names = sys.argv[2 if is_inside else 1 :] or list(SERVERS)
    program = os.path.abspath(os.environ.get("HOMING", "target/debug/homing"))
    if os.geteuid() != 0:
        sys.exit("other_servers.py: this needs root")
    if unknown := set(names) - set(SERVERS):
        sys.exit(f"other_servers.py: no such server: {' '.join(unknown)}. There are {' and '.join(SERVERS)}")
    if not os.access(program, os.X_OK):
        sys.exit(f"other_servers.py: {program} is no program; HOMING names another")
    if is_inside:
        ip("link", "set", "lo", "up")
        results = []
        for name in names:
            try:
                results.append(check_all(name, program))
            except FAULTS as error:
                print(f"FAILED  {name}: {error}", flush=True)
                results.append(False)
            if not results[-1]:
                show_logs()
        sys.exit(not all(results))
    try:
        for server in map(SERVERS.__getitem__, names):
            if not (CACHE / server.root).exists():
                make_root(server.root, server.packages)
    except FAULTS as error:
        sys.exit(f"other_servers.py: {error}")
    WORK.mkdir(exist_ok=True)
    spaces = ["--net", "--mount", "--pid", "--ipc", "--uts", "--fork", "--kill-child", "--mount-proc"]
    os.execvp("unshare", ["unshare", *spaces, sys.executable, os.path.abspath(__file__), "--inside", *names])


if __name__ == "__main__":
    main()
