"""The cases of recovery.py about planned work, and about clients that only wait."""

import collections
import contextlib
import dataclasses
import pathlib
import re
import socket
import subprocess
import threading
import time

from recovery_failover import BACKENDS, DOVECOT, FENCE_COMMAND, HOMING
from recovery_others import DovecotDirector
from recovery_rig import CaseFailed, Generator, Programs, Row, Site, Tier, addresses, split, wait_until
from recovery_ring import MIN_LEASE_SECONDS, SESSIONS

RACK = 20
# Users must not expire during a case.
LONG_LIFE = 'director_user_expire = "2 hours"'
# Uninvolved users log in for this long at a time. A tenth of them are new.
ROUND_SECONDS, ROUND_RATE = 15, 100
MAX_LOGIN_SECONDS = 1
# The clients of a frozen backend are disconnected within 30 s of its flush, which follows the decision.
MAX_HANG_SECONDS = 35


class IdleClients:
    """A session for each user, which sends nothing, and logs in again when it is closed."""

    def __init__(self, site: Site, targets: list[str], users: list[str]) -> None:
        self.is_over = threading.Event()
        self.inside: set[str] = set()
        # When each user's sessions have ended.
        self.ends: dict[str, list[float]] = {user: [] for user in users}
        site.callback(self.is_over.set)
        for number, user in enumerate(users):
            places = (targets[number % len(targets)], 143), (f"10.128.3.{number % 250 + 1}", 0)
            threading.Thread(target=self.stay, args=(user, *places), daemon=True).start()
        self.wait_until_inside()

    def stay(self, user: str, target: tuple[str, int], source: tuple[str, int]) -> None:
        while not self.is_over.wait(0.1):
            with contextlib.suppress(OSError), socket.create_connection(target, None, source) as connection:
                lines = connection.makefile()
                lines.readline()
                connection.sendall(f"a LOGIN {user} password\r\n".encode())
                if any(line.startswith("a OK") for line in lines):
                    self.inside.add(user)
                    lines.read()
            if user in self.inside:
                self.inside.remove(user)
                self.ends[user].append(time.monotonic())

    def wait_until_inside(self) -> None:
        wait_until("the idle clients are logged in", lambda: len(self.inside) == len(self.ends))

    def result(self) -> dict[str, list[float]]:
        """The ends so far, once all clients are back. Ask before the site stops, which ends every session."""
        self.wait_until_inside()
        return {user: list(ends) for user, ends in self.ends.items()}


class Bystanders:
    """Watches logins of uninvolved users, and the leases, while a command runs."""

    def __init__(self, site: Site, tier: Tier | DovecotDirector, users: list[str]) -> None:
        self.site, self.tier, self.users = site, tier, users
        self.p99s: list[float] = []
        self.leases: list[int] = []
        self.have_passed = True

    def begin_round(self) -> Generator:
        count = ROUND_SECONDS * ROUND_RATE
        new = [f"new{len(self.p99s)}.{number}" for number in range(count)]
        return Generator(self.site, "login", self.tier.addresses, self.users[:9 * count] + new, "--connections=2000",
                         f"--rate={ROUND_RATE}", f"--seconds={ROUND_SECONDS}")

    def watch(self, command: subprocess.Popen[bytes], limit: int) -> float | None:
        """Returns the seconds that the command has taken. `None`: it still runs after `limit`."""
        began, took = time.monotonic(), None
        while took is None and time.monotonic() - began < limit:
            logins = self.begin_round()
            while not logins.has_ended():
                time.sleep(0.5)
                if isinstance(self.tier, Tier):
                    self.leases += [proxy.status()["logins"]["fencing"]["lease_seconds"] for proxy in self.tier.proxies]
                if took is None and command.poll() is not None:
                    took = time.monotonic() - began
            result = logins.result()
            self.p99s.append(result["latency"]["p99"] / 1e6)
            self.have_passed &= bool(result["passed"])
        if command.poll():
            raise CaseFailed(f"{command.args!r} has failed: {self.site.log('command')[-2000:]}")
        return took


@dataclasses.dataclass(frozen=True)
class Rack:
    """A rack is drained and refilled, each `within` so many seconds."""

    proxy: str
    users: int
    within: int

    def __str__(self) -> str:
        return f"{self.proxy}, rack within {self.within // 60} min"

    def run(self, programs: Programs) -> Row:
        with Site(programs, BACKENDS) as site:
            tier = Tier(site, addresses(3), LONG_LIFE) if self.proxy == HOMING else DovecotDirector(site)
            rack = site.backends[:RACK]
            theirs, others = split(tier.place(self.users), rack)
            if isinstance(tier, Tier):
                tier.end_lookups()
            held = IdleClients(site, tier.addresses, theirs[:SESSIONS] + others[-SESSIONS:])
            bystanders = Bystanders(site, tier, others)

            def users_in_rack() -> int:
                return sum(count for backend, count in tier.users().items() if backend in rack)

            drained = bystanders.watch(tier.drain(rack, self.within), self.within)
            left = users_in_rack()
            refilled = bystanders.watch(tier.refill(rack, self.within), self.within) if drained else None
            back = users_in_rack()
            ends, conflicts = held.result(), site.conflicts()
        most_ends, p99 = max(map(len, ends.values())), max(bystanders.p99s)
        row = Row({"proxy": str(self), "its users": f"{len(theirs):,}",
                   "drained after": f"{drained:.0f} s" if drained else f"{left:,} are left",
                   "refilled after": f"{refilled:.0f} s" if refilled else "-",
                   "most ends of a session": str(most_ends), "other logins p99": f"{p99:.2f} s",
                   "shortest lease": f"{min(bystanders.leases)} s" if bystanders.leases else "-",
                   "on two backends": f"{conflicts:,}"})
        if self.proxy != DOVECOT:
            row.expect(bool(drained and refilled) and left == 0 and back >= len(theirs), "both keep their time")
            row.expect(most_ends <= 2, "a session ends twice at most")
            row.expect(not any(ends[user] for user in others[-SESSIONS:]), "no other session ends")
            row.expect(p99 < MAX_LOGIN_SECONDS and bystanders.have_passed, f"other logins take {MAX_LOGIN_SECONDS} s")
            row.expect(min(bystanders.leases) >= MIN_LEASE_SECONDS, f"no lease is below {MIN_LEASE_SECONDS} s")
            row.expect(conflicts == 0, "no user is on two backends")
        return row


@dataclasses.dataclass(frozen=True)
class FrozenIdle:
    """A backend freezes under clients that send nothing."""

    users: int

    def __str__(self) -> str:
        return "idle at 1 frozen"

    def run(self, programs: Programs) -> Row:
        with Site(programs, BACKENDS) as site:
            tier = Tier(site, addresses(3), FENCE_COMMAND)
            theirs, others = split(tier.place(self.users), site.backends[:1])
            hit, spared = theirs[:SESSIONS], others[:SESSIONS]
            held = IdleClients(site, tier.addresses, hit + spared)
            subprocess.run([*site.mock_control, "freeze", site.backends[0]], check=True, capture_output=True)
            wait_until("the backend is down", tier.down)
            down = time.monotonic()
            wait_until("its clients are disconnected", lambda: all(held.ends[user] for user in hit))
            ends = held.result()
            all_back, conflicts = time.monotonic() - down, site.conflicts()
        last = max(ends[user][0] for user in hit) - down
        row = Row({"clients": str(self), "its users": f"{len(theirs):,}", "last disconnected after": f"{last:.0f} s",
                   "all back after": f"{all_back:.0f} s", "on two backends": f"{conflicts:,}"})
        row.expect(last <= MAX_HANG_SECONDS, f"no client hangs for over {MAX_HANG_SECONDS} s")
        row.expect(not any(ends[user] for user in spared), "no other session ends")
        row.expect(conflicts == 0, "no user is on two backends")
        return row


@dataclasses.dataclass(frozen=True)
class Weights:
    """All backends have one weight: how even is their load, and what does the hash ring cost?"""

    users: int
    weight: int

    def __str__(self) -> str:
        return f"all at weight {self.weight}"

    def run(self, programs: Programs) -> Row:
        with Site(programs, BACKENDS) as site:
            tier = Tier(site, addresses(1))
            proxy = tier.proxies[0]
            proxy.run("backend", "weight", f"{site.backends[0]}-{site.backends[-1]}", str(self.weight))
            status = pathlib.Path(f"/proc/{proxy.process.pid}/status").read_text()
            kilobytes = int(re.findall(r"RssAnon:\s*(\d+)", status)[0])
            counts = collections.Counter(backend for _, backend in tier.place(self.users))
            times = []
            for weight in (0, self.weight) * 5:
                began = time.monotonic()
                proxy.run("backend", "weight", site.backends[0], str(weight))
                times.append(time.monotonic() - began)
        shares = [counts[backend] * BACKENDS / self.users for backend in site.backends]
        return Row({"backends": str(self), "users, of the mean": f"{min(shares):.2f} to {max(shares):.2f}",
                    "memory without users": f"{kilobytes / 1024:.0f} MiB",
                    "`backend weight` takes": f"{sorted(times)[len(times) // 2] * 1000:.0f} ms"})
