"""Homing, nginx and Dovecot with a folder of certificates, for benches/certificates.py."""

import contextlib
import ctypes
import dataclasses
import ipaddress
import os
import pathlib
import re
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

import proxy_rig
import proxy_targets
import proxy_upgrade
from certificate_clients import PATIENCE, Address, served_serial
from certificate_folders import FOLDERS, Folder, host, issue
from lockstep import LoadError
from proxy_rig import DEBIAN, Running, Target

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
MEMORY_BOUND = 6e9
# So many customers, evenly spread from the first to the last, stand for all.
SAMPLE = 100
# Seconds between two rounds of Homing's scanner.
SCAN_INTERVAL = 5
HOMING = """
director_mail_servers = "{{auth}}"
imap_backend_port = {port}
user = "nobody"
ssl_server_cert_file = "{cert}"
ssl_server_key_file = "{key}"

[[listener]]
type = "imap"
address = "{{address}}:993"

[[listener]]
type = "admin"
path = "{{dir}}/admin"
"""
# With a listener for all addresses nginx needs no socket for each. The bench has a network of its own.
NGINX_PORT = 1993
NGINX_FIRST_ADDRESS = ipaddress.IPv4Address("127.112.0.1")
# Where the programs of Debian 13 see the folders.
MOUNTED = pathlib.Path("/mnt")


def isolate() -> None:
    """Gives the bench a network and mounts of its own."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        sys.exit("cannot make namespaces: run the bench as root")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4g,nr_inodes=2m", "tmpfs", FOLDERS], check=True)
    if DEBIAN.exists():
        subprocess.run(["mount", "--bind", FOLDERS, f"{DEBIAN}{MOUNTED}"], check=True)


@contextlib.contextmanager
def inotify_watches(wanted: int) -> Iterator[None]:
    """Raises the kernel's limit for a while, if it is lower."""
    setting = pathlib.Path("/proc/sys/fs/inotify/max_user_watches")
    before = int(setting.read_text())
    setting.write_text(str(max(before, wanted)))
    try:
        yield
    finally:
        setting.write_text(str(before))


class Server(Running):
    """A proxy that has been started, and may not serve yet."""

    def __init__(self, target: Target, number: int, certificates: Folder) -> None:
        self.certificates = certificates
        super().__init__(target, number)
        self.began = time.monotonic()
        self.pid = self.process.pid

    def wait(self) -> None:
        """An open port says nothing here: see `start_time`."""

    def address_of(self, _customer: int) -> Address:
        return self.address, 993

    def sample(self) -> list[int]:
        return sorted({step * (self.certificates.count - 1) // (SAMPLE - 1) for step in range(SAMPLE)})

    def wait_until_served(self, address: Address, customer: int, serial: int, began: float) -> float:
        """Returns the seconds since `began`, or raises LoadError at a bound."""
        for attempt in range(1, 10 * PATIENCE + 1):
            if time.monotonic() - began > PATIENCE:
                break
            if served_serial(address, customer, 3) == serial:
                return time.monotonic() - began
            if self.process.poll() is not None:
                raise LoadError(f"exits with {self.process.returncode}")
            # A process may end while it is measured.
            with contextlib.suppress(OSError):
                if attempt % 3 == 0 and proxy_rig.memory(self.pid) > MEMORY_BOUND:
                    raise LoadError(f"over {MEMORY_BOUND / 1e9:.0f} GB")
            time.sleep(0.1)
        raise LoadError(f"over {PATIENCE} s")

    def start_time(self) -> float:
        """Waits until the whole sample is served."""
        return max(self.wait_until_served(self.address_of(number), number, number, self.began)
                   for number in self.sample())


class Homing(Server):
    def __init__(self, program: pathlib.Path, number: int, certificates: Folder, backend_port: int) -> None:
        self.program = program.resolve()
        self.replaced: set[int] = set()
        cert, key = certificates.pair("*")
        text = HOMING.format(port=backend_port, cert=cert, key=key)
        super().__init__(dataclasses.replace(proxy_rig.homing(program), text=text), number, certificates)

    def cpu(self) -> float:
        """Seconds of all processes. Unlike `proxy_rig.cpu`, this includes threads and children that have ended."""
        ticks = 0
        for pid in proxy_rig.below(self.pid):
            fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
            ticks += sum(map(int, fields[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def settle(self) -> None:
        """Waits for the search that sets the watches, one round after a start or an upgrade."""
        time.sleep(SCAN_INTERVAL)
        for _ in range(PATIENCE):
            before = self.cpu()
            time.sleep(1)
            if self.cpu() - before < 0.05:
                return

    def reload(self) -> None:
        subprocess.run([self.program, "reload", "-a", self.folder / "admin"], check=True, capture_output=True,
                       timeout=PATIENCE)

    def upgrade(self) -> None:
        """Returns when the old process has ended."""
        with open(os.pidfd_open(self.pid), "rb", buffering=0) as old:
            os.kill(self.pid, signal.SIGUSR2)
            if not select.select([old], [], [], PATIENCE)[0]:
                raise LoadError(f"the upgrade takes over {PATIENCE} s")
        self.replaced.add(self.pid)
        named = set(map(int, re.findall(r"upgrade: process (\d+)", self.log.read_text())))
        if not (successors := named - self.replaced):
            raise LoadError("no process has taken over")
        self.pid = successors.pop()

    def stop(self) -> None:
        proxy_upgrade.stop_successor(self)
        super().stop()


class Other(Server):
    """A proxy that needs a reload for a renewal."""

    def __init__(self, target: Target, cpu: int, certificates: Folder) -> None:
        super().__init__(dataclasses.replace(target, cpus=str(cpu)), 100 + cpu, certificates)

    def renewal_time(self) -> float:
        """Replaces the default certificate, which no idle Homing watches."""
        customer = self.certificates.count
        chain, key = issue(self.certificates.kind, customer, customer)
        (self.folder / "cert.pem").write_text(chain)
        (self.folder / "key.pem").write_text(key)
        self.process.send_signal(signal.SIGHUP)
        return self.wait_until_served((self.address, 993), customer, customer, time.monotonic())

    def stop(self) -> None:
        """A proxy that is still reading its certificates does not react to SIGTERM."""
        # Its master would replace a killed worker.
        self.process.send_signal(signal.SIGSTOP)
        for pid in proxy_rig.below(self.pid) if self.process.poll() is None else ():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        super().stop()


class Nginx(Other):
    """The mail module does not choose by SNI, so each certificate gets an IP address."""

    def __init__(self, certificates: Folder) -> None:
        lines = ["mail {{", "server {{", "protocol imap;", f"listen {NGINX_PORT} ssl;", "}}"]
        for number in range(certificates.count):
            cert, key = certificates.pair(host(number), MOUNTED)
            lines += ["server {{", "protocol imap;", f"listen {NGINX_FIRST_ADDRESS + number}:{NGINX_PORT} ssl;",
                      f"ssl_certificate {cert};", f"ssl_certificate_key {key};", "}}"]
        target = proxy_targets.nginx()
        text = target.text.replace("mail {{", "\n".join(lines))
        super().__init__(dataclasses.replace(target, text=text), 0, certificates)

    def address_of(self, customer: int) -> Address:
        return str(NGINX_FIRST_ADDRESS + customer), NGINX_PORT


class Dovecot(Other):
    def __init__(self, certificates: Folder) -> None:
        target = proxy_targets.dovecot(proxy_rig.BACKENDS[0])
        lines = [target.text]
        for number in range(certificates.count):
            cert, key = certificates.pair(host(number), MOUNTED)
            lines += [f"local_name {host(number)} " + "{{", f"ssl_server_cert_file = {cert}",
                      f"ssl_server_key_file = {key}", "}}\n"]
        super().__init__(dataclasses.replace(target, text="\n".join(lines)), 1, certificates)
