"""What the cases of recovery.py share: a network namespace with mock backends, proxies and load generators."""

import concurrent.futures
import contextlib
import ctypes
import dataclasses
import http.client
import ipaddress
import itertools
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import proxy_rig

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
FIRST_BACKEND = ipaddress.ip_address("10.3.1.1")
CLIENTS = "10.128.0.0/22"
RING_PORT = 9090
# Seconds after which a step of a case hangs.
STEP_LIMIT = 300
# Seconds for which a client waits for an answer.
CLIENT_TIMEOUT = 30
# Lookups that are sent before their replies are read.
BATCH = 20_000
# New users that fit into the ring's output buffer. The table is filled far faster than by logins.
MAX_UNSENT = 10 * BATCH
# Seconds between two new users at a proxy.
NEW_USER_PAUSE = 0.2
PROXY = """
backends = "{backends}"
distinct_domainless_names = true
mail_backends_without_tls = "{backends}"
user = "nobody"
cores = 1
# The socket that fills the table would reserve most descriptors.
client_limit = 100
kick_service = "none"
state_path = "{folder}/state/state"
{settings}

[[listener]]
type = "imap"
address = "{address}:143"
"""


class CaseFailed(Exception):
    """A case has no result."""


@dataclasses.dataclass(frozen=True)
class Programs:
    homing: pathlib.Path
    loadgen: pathlib.Path
    # The last proxy of each ring runs this one.
    beside: pathlib.Path | None


def wait_until(what: str, condition: Callable[[], object]) -> float:
    """Returns the seconds that it took. A socket that cannot be reached counts as not yet."""
    began = time.monotonic()
    while time.monotonic() - began < STEP_LIMIT:
        with contextlib.suppress(OSError):
            if condition():
                return time.monotonic() - began
        time.sleep(0.2)
    raise CaseFailed(f"waited {STEP_LIMIT} s in vain until {what}")


def run(*commands: str) -> None:
    for command in commands:
        subprocess.run(command.split(), check=True, capture_output=True, timeout=STEP_LIMIT)


def connect(path: pathlib.Path) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(STEP_LIMIT)
    connection.connect(str(path))
    return connection


def kill_tree(process: subprocess.Popen[bytes]) -> None:
    """Kills a process with its children. The successor of an upgraded proxy is still in its process group."""
    for pid in [*(proxy_rig.below(process.pid) if process.poll() is None else []), -process.pid]:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait()


class Site(contextlib.ExitStack):
    """A new network namespace in which all of 10.0.0.0/8 is local. Its processes end with the `with` block."""

    def __init__(self, programs: Programs, backends: int) -> None:
        super().__init__()
        if LIBC.unshare(CLONE_NEWNET):
            raise CaseFailed(f"a network namespace needs root: {os.strerror(ctypes.get_errno())}")
        run("ip link set lo up", "ip route add local 10.0.0.0/8 dev lo")
        self.programs = programs
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        self.folder.chmod(0o755)
        self.backends = [str(FIRST_BACKEND + number) for number in range(backends)]
        control = self.folder / "mocks"
        self.mock_control = [str(programs.loadgen), "mock-control", str(control)]
        self.start("mocks", programs.loadgen, "mock-backends", f"--control={control}",
                   f"--listen=imap:{self.backends[0]}-{self.backends[-1]}:143")
        wait_until("the mock backends listen", lambda: "ready" in self.log("mocks"))

    def start(self, name: str, *command: str | pathlib.Path) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
        self.callback(kill_tree, process)
        return process

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def write(self, name: str, text: str) -> pathlib.Path:
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def conflicts(self) -> int:
        """The logins at which the mock backends had a session of the same user at another backend."""
        status = subprocess.run([*self.mock_control, "status"], capture_output=True, text=True, check=False)
        found = re.match(r"logins=[1-9]\d* sessions=\d+ on_two_backends=(\d+)", status.stdout)
        if not found:
            raise CaseFailed(f"the mock backends have judged no login: {status.stdout}{status.stderr}")
        return int(found[1])


def names(users: range) -> list[str]:
    return [f"user{number}" for number in users]


def place_users(authreply: pathlib.Path, users: int) -> Iterator[tuple[str, str]]:
    """Enters users into a director's table, as their logins would. Yields each name with its backend."""
    with connect(authreply) as connection, connection.makefile() as replies:
        connection.sendall(b"VERSION\tdirector-authreply-client\t1\t0\n")
        for first in range(0, users, BATCH):
            batch = names(range(first, min(first + BATCH, users)))
            lookups = "".join(f"OK\t{number}\tuser={name}\tproxy\n" for number, name in enumerate(batch, 1))
            threading.Thread(target=connection.sendall, args=(lookups.encode(),), daemon=True).start()
            if first == 0:
                replies.readline()
            placed = re.findall(r"\tuser=(\S+).*?\thost=(\S+)", "".join(replies.readline() for _ in batch))
            if len(placed) < len(batch):
                raise CaseFailed(f"the director has placed {len(placed)} of {len(batch)} users")
            yield from placed


def split(placed: Iterable[tuple[str, str]], backends: Iterable[str]) -> tuple[list[str], list[str]]:
    """The users who were placed at these backends, and the others."""
    chosen = set(backends)
    theirs: list[str] = []
    others: list[str] = []
    for name, backend in placed:
        (theirs if backend in chosen else others).append(name)
    return theirs, others


class Proxy:
    """A Homing with one serving thread. In a ring it has fencing and votes."""

    def __init__(self, site: Site, address: str, ring: list[str], setting: str) -> None:
        self.site, self.address, self.folder = site, address, site.folder / address
        self.program = site.programs.beside if site.programs.beside and address == ring[-1] else site.programs.homing
        settings = [f'login_plain_networks = "{CLIENTS}"', setting]
        listeners = {kind: f'path = "{self.folder}/{kind}"' for kind in ("admin", "http", "authreply")}
        if len(ring) > 1:
            settings += [f'proxies = "{" ".join(ring)}"', "director_ring_tls_required = false"]
            listeners |= {"ring": f'address = "{address}:{RING_PORT}"', "health": f'address = "{address}:9092"'}
        if len(ring) > 5:
            # All proxies run as one user, whose locked memory is too small for so many io_urings.
            settings.append('io_driver = "epoll"')
        text = PROXY.format(backends=" ".join(site.backends), folder=self.folder, address=address,
                            settings="\n".join(settings))
        text += "".join(f'\n[[listener]]\ntype = "{kind}"\n{place}\n' for kind, place in listeners.items())
        self.config = site.write(f"{address}/homing.toml", text)
        self.start()

    def start(self) -> None:
        self.process = self.site.start(self.address, self.program, "run", "--config", self.config)

    def get(self, path: str) -> str:
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = connect(self.folder / "http")
            connection.request("GET", path)
            response = connection.getresponse()
            if response.status != http.HTTPStatus.OK:
                raise ConnectionError(f"{self.address}{path}: {response.status} {response.reason}")
            return response.read().decode()

    def status(self) -> Any:
        return json.loads(self.get("/api/v1/status"))

    def is_ready(self) -> bool:
        if self.process.poll():
            raise CaseFailed(f"{self.address} has exited: {self.site.log(self.address)[-2000:]}")
        status = self.status()
        return bool(status["synced"] and not status["not_ready"])

    def command(self, *words: str) -> list[str]:
        return [str(self.program), *words, "-a", str(self.folder / "admin")]

    def run(self, *words: str) -> None:
        subprocess.run(self.command(*words), check=True, capture_output=True, timeout=STEP_LIMIT)

    def upgrade(self) -> None:
        self.run("upgrade")


class Tier:
    """Proxies that serve."""

    def __init__(self, site: Site, addresses: list[str], setting: str = "") -> None:
        self.site, self.addresses = site, addresses
        self.proxies = [Proxy(site, address, addresses, setting) for address in addresses]
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        wait_until("all proxies are ready", lambda: all(proxy.is_ready() for proxy in self.proxies))

    def end_lookups(self) -> None:
        """Removes the listeners that fill the table. With them the tier keeps its limit on parallel moves."""
        for proxy in self.proxies:
            proxy.config.write_text(re.sub(r'\[\[listener]]\ntype = "authreply"\n.*', "", proxy.config.read_text()))
            proxy.upgrade()
            self.wait_until_ready()

    def place(self, users: int) -> Iterator[tuple[str, str]]:
        """Like `place_users`, and ends when all proxies know them."""
        for count, placed in enumerate(place_users(self.proxies[0].folder / "authreply", users), 1):
            yield placed
            if count == users or count % MAX_UNSENT == 0:
                wait_until("all proxies know all users", self.have_equal_tables)

    def have_equal_tables(self) -> bool:
        return len({proxy.status()["users"] for proxy in self.proxies}) == 1

    def fill(self, users: int) -> None:
        for _ in self.place(users):
            pass

    def down(self) -> set[str]:
        backends = json.loads(self.proxies[0].get("/api/v1/backends"))["items"]
        return {backend["address"] for backend in backends if backend["state"] == "down"}

    def users(self) -> dict[str, int]:
        backends = json.loads(self.proxies[0].get("/api/v1/backends"))["items"]
        return {backend["address"]: backend["users"] for backend in backends}

    def drain(self, rack: list[str], within: int) -> subprocess.Popen[bytes]:
        words = ("backend", "drain", f"{rack[0]}-{rack[-1]}", f"--within={within}", "--wait")
        return self.site.start("command", *self.proxies[0].command(*words))

    def refill(self, rack: list[str], within: int) -> subprocess.Popen[bytes]:
        self.proxies[0].run("backend", "enable", f"{rack[0]}-{rack[-1]}")
        return self.site.start("command", *self.proxies[0].command("backend", "rebalance", f"--within={within}"))


def addresses(count: int, site: int = 1) -> list[str]:
    return [f"10.{site}.0.{number + 1}" for number in range(count)]


class Generator:
    """A run of loadgen, whose clients repeat a failed login after 1 to 2 s."""

    def __init__(self, site: Site, name: str, targets: list[str], users: list[str], *options: str) -> None:
        self.site, self.name, self.file = site, name, site.folder / f"{name}.json"
        accounts = site.write(f"{name}.txt", "".join(f"{user}:password\n" for user in users))
        self.process = site.start(
            name, site.programs.loadgen, "run", *(f"--target=imap:{address}:143" for address in targets),
            f"--accounts={accounts}", f"--source={CLIENTS}", f"--json={self.file}", "--relaxed", "--recovery",
            "--retries=50", "--backoff-max=2", f"--login-timeout={CLIENT_TIMEOUT}", *options)

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def result(self) -> Any:
        """Waits for the end of the run."""
        wait_until(f"the {self.name} clients have ended", self.has_ended)
        result = json.loads(self.file.read_text() or "{}") if self.file.exists() else {}
        if not result.get("complete"):
            raise CaseFailed(f"the {self.name} clients have failed: {self.site.log(self.name)[-2000:]}")
        return result


class HeldSessions(Generator):
    """A session for each user, with a command every 2 s. All are logged in when the constructor returns."""

    def __init__(self, site: Site, targets: list[str], users: list[str]) -> None:
        # The generator watches its sessions for as long as its command reads this pipe.
        pipe = site.folder / "watch"
        os.mkfifo(pipe)
        super().__init__(site, "held", targets, users, f"--connections={len(users)}", "--storm=3", "--watch=6",
                         "--command-every=2", f"--exec=cat {pipe}")

        def is_watching() -> bool:
            if self.has_ended():
                raise CaseFailed(f"the sessions were not held: {site.log(self.name)[-2000:]}")
            self.pipe = site.enter_context(os.fdopen(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "w"))
            return True

        wait_until("the sessions are held", is_watching)

    def result(self) -> Any:
        self.pipe.close()
        return super().result()


class NewUsers:
    """Looks up one unknown user after another at each proxy. A lookup that fails is repeated."""

    def __init__(self, site: Site, proxies: list[Proxy]) -> None:
        self.is_over = threading.Event()
        threads = concurrent.futures.ThreadPoolExecutor(len(proxies))
        site.callback(self.is_over.set)
        self.waits = [threads.submit(self.look_up, proxy) for proxy in proxies]
        threads.shutdown(wait=False)

    def look_up(self, proxy: Proxy) -> float:
        """Returns the longest wait of a user at this proxy."""
        longest, placed, began = 0.0, 0, time.monotonic()
        with connect(proxy.folder / "authreply") as connection, connection.makefile() as replies:
            connection.sendall(b"VERSION\tdirector-authreply-client\t1\t0\n")
            replies.readline()
            for number in itertools.takewhile(lambda _: not self.is_over.is_set(), itertools.count(1)):
                connection.sendall(f"OK\t{number}\tuser=new{placed}.{proxy.address}\tproxy\n".encode())
                is_placed = "\thost=" in replies.readline()
                longest = max(longest, time.monotonic() - began)
                time.sleep(NEW_USER_PAUSE)
                if is_placed:
                    placed, began = placed + 1, time.monotonic()
        if not placed:
            raise CaseFailed(f"{proxy.address} has placed no new user")
        return longest

    def longest_wait(self) -> float:
        """Ends the lookups. Returns the seconds that the slowest user has waited for a backend."""
        self.is_over.set()
        return max(wait.result() for wait in self.waits)


@dataclasses.dataclass
class Row:
    """The result of a case: its cells by their headings, and the targets that it has missed."""

    cells: dict[str, str]
    misses: list[str] = dataclasses.field(default_factory=list)

    def expect(self, holds: bool, target: str) -> None:
        if not holds:
            self.misses.append(target)
