"""The hosts that tests/lab/packages/walk.sh has booted."""

import math
import shutil
import socket
import time
from pathlib import Path

from parts.host import Host
from parts.waiting import expect

HERE = Path(__file__).resolve().parent
DOVECOT = "/etc/dovecot/dovecot.conf"
HOMING = "/etc/homing/homing.toml"
MASTERS = "admin:{PLAIN}master-secret\n"
POOLMON_UNIT = "[Service]\nExecStart=sleep infinity\nRuntimeDirectory=poolmon\n[Install]\nWantedBy=multi-user.target\n"
BACKEND_UNIT = "[Service]\nExecStart=/usr/sbin/dovecot -F -c /etc/dovecot/%i.conf\nRuntimeDirectory=backend-%i\n"
# Seconds. A director answers a change when its ring is synced, or gives up after 30 s.
ADMIN_TIMEOUT = 60


def configuration(name: str, address: str) -> str:
    return (HERE / name).read_text().replace("@ADDRESS@", address)


class Backend:
    """A Dovecot with its own address and unit."""

    def __init__(self, host: Host, address: str) -> None:
        self.address = address
        self.killed_at = 0.0
        self._host = host
        self._unit = f"backend@{address}"
        host.write(f"/etc/dovecot/{address}.conf", configuration("backend.conf", address))

    def start(self) -> None:
        self._host.run(f"systemctl start {self._unit}")

    def restart_with(self, lines: str) -> None:
        self._host.append(f"/etc/dovecot/{self.address}.conf", lines)
        self._host.run(f"systemctl restart {self._unit}")

    def kill(self) -> None:
        self.killed_at = time.monotonic()
        self._host.attempt(f"systemctl kill --signal=KILL {self._unit}")
        self._host.run(f"systemctl stop {self._unit}")


class Proxy(Host):
    """A host behind the load balancer. Its upgrade to Debian 13 is a change to a second systemd in its network."""

    def __init__(self, address: str, init_pid: str) -> None:
        super().__init__(address, init_pid)
        self.systems = {"2.3": init_pid}
        self.has_homing = False
        self._in_service_since = math.inf

    def take_out(self) -> None:
        self._in_service_since = math.inf

    def put_back(self) -> None:
        self._in_service_since = time.monotonic()

    def is_in_service(self, since: float = math.inf) -> bool:
        """Whether the load balancer has the host now, and has had it all the time `since` then."""
        return self._in_service_since < since

    def switch_to(self, version: str) -> None:
        self.init_pid = self.systems[version]

    def install(self, package: Path) -> None:
        shutil.copy(package, self.path("/root/homing.deb"))
        self.run("dpkg --force-unsafe-io -i homing.deb; rm homing.deb")
        expect(self.attempt("systemctl is-active homing").returncode != 0, "the package has started Homing")

    def ask_director(self, *command: str) -> list[list[str]]:
        """The reply at the admin socket of Dovecot's director or of Homing, in rows of fields."""
        with socket.socket(socket.AF_UNIX) as admin:
            admin.settimeout(ADMIN_TIMEOUT)
            admin.connect(str(self.path("/run/dovecot/director-admin")))
            with admin.makefile("rw") as stream:
                greeting = stream.readline()
                stream.write(greeting + "\t".join(command) + "\n")
                stream.flush()
                if not command[0].endswith("-LIST"):
                    return [stream.readline().split()]
                return [line.split("\t") for line in iter(lambda: stream.readline().rstrip("\n"), "")]

    def backends_up(self) -> dict[str, bool]:
        return {row[0]: row[4] == "U" for row in self.ask_director("HOST-LIST")}

    def is_synced(self) -> bool:
        """Whether its director has a left and a right neighbour, and the ring is synced."""
        status = self.attempt("homing ring status" if self.has_homing else "doveadm director ring status").stdout
        return status.count(" synced") == 3
