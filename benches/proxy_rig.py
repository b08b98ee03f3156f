"""What the benches of mail proxies share: a running proxy, mock backends, clients, and a section of results.md.

The load always runs on CPU 0. A proxy runs on CPU 1, unless its target names other CPUs.
"""

import argparse
import contextlib
import dataclasses
import os
import pathlib
import resource
import secrets
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Iterator
from typing import Self

import backend_trust
import figures
import sittings

ROOT = pathlib.Path(__file__).resolve().parent.parent
RESULTS = ROOT / "benches" / "results.md"
RELEASE = ROOT / "target/release"
# The build of the packages, which is measured. The load is an ordinary release build.
DIST = ROOT / "target/dist"
# Debian 13, of tests/setup.sh, with the other proxies.
DEBIAN = pathlib.Path("/var/cache/homing/trixie")
NET = "127.109"
BACKENDS = [f"{NET}.2.{number}" for number in range(1, 9)]
# A backend in another network namespace.
FAR = "198.51.100.100"
# The kinds of mock backends, and their ports.
MOCK_PORTS = {"imap": 143, "imaps": 993, "imap-starttls": 2143, "imap-terse": 3143}
FULL_HANDSHAKES = 10_000
RING_SECRET = secrets.token_hex(32)
START_LIMIT = 20.0
CERTIFICATE = ["openssl", "req", "-x509", "-nodes", "-days", "30", "-subj", "/CN=mail.example",
               "-addext", "subjectAltName=DNS:mail.example", "-newkey"]
HOMING = """
director_mail_servers = "{backends}"
distinct_domainless_names = true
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


@dataclasses.dataclass(frozen=True)
class Target:
    """A proxy: its configuration, and how it is started."""

    name: str
    file: str
    text: str
    command: list[str]
    # Everything of it is in Debian's root directory.
    inside: bool = True
    # For taskset.
    cpus: str = "1"
    # The key of its certificate, for `openssl req -newkey`.
    key: tuple[str, ...] = ("ec", "-pkeyopt", "ec_paramgen_curve:prime256v1")
    # Where it listens when it has started.
    ports: tuple[int, ...] = (143, 993)


def homing(program: pathlib.Path, name: str = "homing") -> Target:
    return Target(name, "homing.toml", HOMING, [str(program.resolve()), "run", "--config", "{file}"], False)


def add_programs(parser: argparse.ArgumentParser, load: bool = True) -> None:
    """The options that say which programs run. `load`: the bench needs the load generator."""
    parser.add_argument("--homing", type=pathlib.Path, default=DIST / "homing")
    parser.add_argument("--beside", type=pathlib.Path, help="another build of Homing, to compare")
    if load:
        parser.add_argument("--program", type=pathlib.Path, default=RELEASE / "examples/mail_proxies", help="the load")
        parser.add_argument("--loadgen", type=pathlib.Path, default=RELEASE / "loadgen", help="has the mock backends")


def builds(options: argparse.Namespace) -> list[Target]:
    """The Homings that the options name."""
    return [*([homing(options.beside, "other build")] if options.beside else []), homing(options.homing)]


def has_defaults(parser: argparse.ArgumentParser, options: argparse.Namespace, *names: str) -> bool:
    """Whether the programs and these options are the usual ones. Only such a run belongs into results.md."""
    return all(getattr(options, name) == parser.get_default(name) for name in ("homing", "beside", "program", *names))


def command() -> str:
    """The command line of this run, for results.md."""
    return shlex.join([f"benches/{pathlib.Path(sys.argv[0]).name}", *sys.argv[1:]])


def descriptors() -> None:
    """A proxy needs two for each session."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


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


def scheduler_total(root: int, column: int) -> int:
    """The sum of a column of `schedstat` over a process, its children and their threads."""
    files = (file for pid in below(root) for file in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat"))
    return sum(int(file.read_text().split()[column]) for file in files)


def cpu(root: int) -> float:
    """Seconds that a process, its children and their threads have used."""
    return scheduler_total(root, 0) / 1e9


def wake_ups(root: int) -> int:
    """How often the threads of a process and its children have got a CPU, after a wait or a preemption."""
    return scheduler_total(root, 2)


def memory(root: int) -> int:
    """Bytes of a process and its children, what they share counted once."""
    total = 0
    for pid in below(root):
        for line in pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Pss:"):
                total += int(line.split()[1]) * 1024
    return total


def backend_certificate() -> backend_trust.Issued:
    """The one certificate of all backends."""
    return backend_trust.issue(*BACKENDS, FAR)


class Running:
    """A started proxy. Its folder also has the backends' CA and certificate, and the secret of a ring."""

    def __init__(self, target: Target, number: int, net: str = f"{NET}.1") -> None:
        self.address = f"{net}.{number + 1}"
        self.ports = target.ports
        place = DEBIAN / "tmp" if target.inside else None
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="bench-", dir=place))
        self.folder.chmod(0o755)
        subprocess.run([*CERTIFICATE, *target.key, "-keyout", "key.pem", "-out", "cert.pem"],
                       cwd=self.folder, check=True, capture_output=True)
        shutil.chown(self.folder / "key.pem", "nobody")
        both = (self.folder / "cert.pem").read_text() + (self.folder / "key.pem").read_text()
        (self.folder / "both.pem").write_text(both)
        backend_certificate().write(self.folder)
        (self.folder / "secret").touch(0o600)
        (self.folder / "secret").write_text(RING_SECRET)
        shutil.chown(self.folder / "secret", "nobody")
        seen = f"/tmp/{self.folder.name}" if target.inside else str(self.folder)
        values = {"dir": seen, "file": f"{seen}/{target.file}", "address": self.address, "auth": BACKENDS[0],
                  "backends": " ".join(BACKENDS)}
        (self.folder / target.file).write_text(target.text.format(**values))
        words = [word.format(**values) for word in target.command]
        if target.inside:
            words = ["chroot", str(DEBIAN), *words]
        self.log = self.folder / "output"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(["taskset", "-c", target.cpus, *words], stdout=log, stderr=log,
                                            stdin=subprocess.DEVNULL, start_new_session=True)
        self.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def wait(self) -> None:
        end = time.monotonic() + START_LIMIT
        while time.monotonic() < end and self.process.poll() is None:
            try:
                for port in self.ports:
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
                socket.create_connection((self.address, self.ports[-1]), 1).close()
            except ConnectionRefusedError:
                return
            except OSError:
                pass
            time.sleep(0.05)
        sys.exit(f"{self.address}:{self.ports[-1]} is still open")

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
    """Mail clients that take commands."""

    def __init__(self, program: pathlib.Path, address: str, tls: str) -> None:
        to = f"{address}:{993 if tls else 143}"
        self.process = subprocess.Popen(["taskset", "-c", "0", program, "clients", to, *([tls] if tls else [])],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def do(self, line: str) -> int:
        """Returns how many TLS sessions were resumed until then."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline()
        if not answer:
            raise RuntimeError(f"the clients have failed at: {line}")
        return int(answer)

    def stop(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
        self.process.wait(60)


def turns(targets: list[Target], rounds: int) -> Iterator[Target]:
    """Forwards and backwards, so that a slow drift of the machine hits all."""
    for number in range(rounds):
        yield from targets if number % 2 == 0 else reversed(targets)


@contextlib.contextmanager
def backends(loadgen: pathlib.Path, login_seconds: int = 0, full_handshakes: bool = False) -> Iterator[int]:
    """Runs the mock backends, and gives their process ID. Those with `full_handshakes` resume no TLS session, and have
    ports that are higher by FULL_HANDSHAKES."""
    offset = FULL_HANDSHAKES if full_handshakes else 0
    addresses = f"{BACKENDS[0]}-{BACKENDS[-1]}"
    with tempfile.TemporaryDirectory() as folder:
        backend_certificate().write(pathlib.Path(folder))
        words = ["taskset", "-c", "0", str(loadgen), "mock-backends", f"--login-delay={login_seconds}",
                 f"--tls-certificate={folder}/backend.pem",
                 "--tls-no-resume" if full_handshakes else f"--listen=nginx-auth:{BACKENDS[0]}:8143",
                 *(f"--listen={kind}:{addresses}:{port + offset}" for kind, port in MOCK_PORTS.items())]
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout
                if process.stdout.readline() != "ready\n":
                    sys.exit("the backends did not start")
                yield process.pid
            finally:
                process.terminate()


def write(heading: str, paragraphs: list[str], tables: str, program: pathlib.Path = DIST / "homing") -> None:
    """Replaces this section of benches/results.md, or appends it. `program` is the one that was measured."""
    page = RESULTS.read_text()
    head, _, rest = page.partition(f"\n{heading}\n")
    _, mark, rest = rest.partition("\n## ")
    paragraphs = [*paragraphs, sittings.origin(page, program)]
    about = "\n\n".join(textwrap.fill(part, 120, break_on_hyphens=False) for part in paragraphs)
    tables = figures.for_the_page(tables).rstrip()
    RESULTS.write_text(sittings.with_machines(f"{head.rstrip()}\n\n{heading}\n\n{about}\n\n{tables}\n{mark}{rest}"))


def about_medians(rounds: int) -> str:
    """The sentence that explains the figures of `figures.spread`."""
    behind = ". Behind them in brackets is where the median lies with 95 % confidence" if rounds >= 6 else ""
    return f"Figures are medians{behind}."
