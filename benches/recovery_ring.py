"""The cases of recovery.py in which proxies vanish, join, are upgraded or are scraped."""

import contextlib
import dataclasses
import json
import re
import signal
import subprocess
import time
from collections.abc import Callable

from recovery_rig import (
    RING_PORT,
    Generator,
    HeldSessions,
    NewUsers,
    Programs,
    Proxy,
    Row,
    Site,
    Tier,
    addresses,
    names,
    run,
    split,
    wait_until,
)

SESSIONS = 200
# A user in the ring's handshake, with its share of the packet's headers.
BITS_PER_USER = 8 * 8
TABLE_SECONDS = 30
# Longer than any lease that was granted before the fault.
WATCH_SECONDS = 35
MIN_LEASE_SECONDS = 8
MAX_STALL_SECONDS = 2
MAX_NEW_USER_SECONDS = 5
MAX_KB_PER_SECOND = 300
SCRAPE_SECONDS = 15


def narrow_link(address: str, users: int) -> None:
    """Limits the ring's traffic to a proxy, so that a table of this size takes `TABLE_SECONDS` to reach it."""
    to_proxy = f"tc filter add dev lo parent 1: protocol ip u32 match ip dst {address}/32"
    run("ip link set lo mtu 1500 gso_max_size 1500",
        "tc qdisc add dev lo root handle 1: htb",
        f"tc class add dev lo parent 1: classid 1:1 htb rate {users * BITS_PER_USER // TABLE_SECONDS}bit",
        "tc qdisc add dev lo parent 1:1 pfifo limit 30",
        *(f"{to_proxy} match ip {end} {RING_PORT} 0xffff flowid 1:1" for end in ("sport", "dport")))


def is_synced(proxy: Proxy) -> bool:
    """False also while the proxy does not listen yet."""
    with contextlib.suppress(OSError):
        return bool(proxy.status()["synced"])
    return False


def watch_leases(case: "Vanish | SlowJoin", site: Site, staying: list[Proxy], fault: Callable[[], None],
                 joiner: Proxy | None = None) -> Row:
    """Holds sessions and places new users at the proxies that stay, from before the fault until the ring is synced."""
    held = HeldSessions(site, [proxy.address for proxy in staying], names(range(SESSIONS)))
    new_users = NewUsers(site, staying)
    fault()
    began = time.monotonic()
    leases: list[int] = []
    unsynced = [0.0]

    def is_over() -> bool:
        statuses = [proxy.status() for proxy in staying]
        leases.extend(status["logins"]["fencing"]["lease_seconds"] for status in statuses)
        seconds = time.monotonic() - began
        if not all(status["synced"] for status in statuses) or (joiner and not is_synced(joiner)):
            unsynced.append(seconds)
        return seconds > max(WATCH_SECONDS, unsynced[-1] + 5)

    wait_until("the ring is synced", is_over)
    wait, lost = new_users.longest_wait(), held.result()["sessions"]["lost"]
    row = Row({"proxies": str(case), "users": f"{case.users:,}", "ring synced after": f"{unsynced[-1]:.0f} s",
               "shortest lease": f"{min(leases)} s", "sessions lost": f"{lost} of {SESSIONS}",
               "new users wait": f"{wait:.1f} s"})
    row.expect(lost == 0, "no session ends")
    row.expect(site.conflicts() == 0, "no user is on two backends")
    if isinstance(case, SlowJoin):
        row.expect(min(leases) > MIN_LEASE_SECONDS, f"the leases stay above {MIN_LEASE_SECONDS} s")
        if not case.is_upgrade and not site.programs.beside:
            row.expect(wait <= MAX_NEW_USER_SECONDS, f"a new user waits {MAX_NEW_USER_SECONDS} s at most")
    return row


@dataclasses.dataclass(frozen=True)
class Vanish:
    """The largest minority stops, and packets to it are dropped. A slow link may have to close the gap."""

    proxies: int
    users: int
    is_slow: bool = False

    @property
    def lost(self) -> int:
        return (self.proxies - 1) // 2

    def __str__(self) -> str:
        return f"{self.lost} of {self.proxies} vanish" + (", slow link" if self.is_slow else "")

    def run(self, programs: Programs) -> Row:
        with Site(programs, 2) as site:
            tier = Tier(site, addresses(self.lost, site=1) + addresses(self.proxies - self.lost, site=2))
            tier.fill(self.users)
            lost, staying = tier.proxies[:self.lost], tier.proxies[self.lost:]
            if self.is_slow:
                narrow_link(staying[0].address, self.users)

            def vanish() -> None:
                # A blackhole route would fail each connect at once.
                run("ip link add void type veth peer name void-end", "ip link set void arp off up",
                    "ip link set void-end up", "ip route add 10.1.0.0/16 dev void table local")
                for proxy in lost:
                    proxy.process.send_signal(signal.SIGSTOP)

            return watch_leases(self, site, staying, vanish)


@dataclasses.dataclass(frozen=True)
class SlowJoin:
    """One of four proxies is upgraded or restarted, and receives the table over a slow link."""

    users: int
    is_upgrade: bool

    def __str__(self) -> str:
        return f"1 of 4 {'is upgraded' if self.is_upgrade else 'restarts'}, slow link"

    def run(self, programs: Programs) -> Row:
        with Site(programs, 2) as site:
            tier = Tier(site, addresses(4))
            tier.fill(self.users)
            joiner, *staying = tier.proxies
            narrow_link(joiner.address, self.users)

            def restart() -> None:
                joiner.process.terminate()
                joiner.process.wait(60)
                joiner.start()

            return watch_leases(self, site, staying, joiner.upgrade if self.is_upgrade else restart, joiner)


@dataclasses.dataclass(frozen=True)
class Upgrade:
    """A proxy is upgraded while it holds sessions, and takes 100 logins of known users a second."""

    proxies: int
    users: int
    # Another proxy drains a backend meanwhile.
    has_drain: bool = False

    def __str__(self) -> str:
        return f"upgrade of 1 of {self.proxies}" + (", during a drain" if self.has_drain else "")

    def run(self, programs: Programs) -> Row:
        with Site(programs, 200) as site:
            tier = Tier(site, addresses(self.proxies))
            _, users = split(tier.place(self.users), site.backends[:1])
            proxy = tier.proxies[0]
            held = HeldSessions(site, [proxy.address], users[:SESSIONS])
            if self.has_drain:
                tier.proxies[1].run("backend", "drain", site.backends[0], "--rate=20")
            load = Generator(site, "login", [proxy.address], users[:20_000], "--connections=2000", "--rate=100",
                             "--seconds=25")
            time.sleep(2)
            proxy.upgrade()
            logins, lost = load.result(), held.result()["sessions"]["lost"]
            is_ready, conflicts = proxy.is_ready(), site.conflicts()
        slowest = logins["latency"]["max"] / 1e6
        row = Row({"proxies": str(self), "users": f"{self.users:,}", "slowest login": f"{slowest:.2f} s",
                   "sessions lost": f"{lost} of {SESSIONS}"})
        row.expect(slowest <= MAX_STALL_SECONDS, f"a login takes {MAX_STALL_SECONDS} s at most")
        row.expect(logins["passed"] and lost == 0, "no login fails, and no session ends")
        row.expect(is_ready, "the ring is synced before the logins end")
        row.expect(conflicts == 0, "no user is on two backends")
        return row


def ring_bytes() -> int:
    """What the kernel has sent on all connections of the ring."""
    sockets = subprocess.run(["ss", "-Htin", "state", "established", f"sport = :{RING_PORT} or dport = :{RING_PORT}"],
                             check=True, capture_output=True, text=True).stdout
    return sum(int(count) for count in re.findall(r"bytes_sent:(\d+)", sockets))


@dataclasses.dataclass(frozen=True)
class Scrapes:
    """Prometheus scrapes each proxy of an idle ring."""

    proxies: int
    backends: int

    def __str__(self) -> str:
        return f"{self.proxies} are scraped"

    def run(self, programs: Programs) -> Row:
        def kb_per_second(scraped: list[Proxy]) -> float:
            before, began = ring_bytes(), time.monotonic()
            for proxy in scraped:
                proxy.get("/metrics")
            time.sleep(SCRAPE_SECONDS)
            return (ring_bytes() - before) / (time.monotonic() - began) / 1000

        with Site(programs, self.backends) as site:
            proxies = Tier(site, addresses(self.proxies)).proxies
            idle = kb_per_second([])
            # Proxies keep the verdict fresh only from their second scrape on.
            scraped = max(kb_per_second(proxies) for _ in range(2))
            unknown = json.loads(proxies[0].get("/api/v1/verdict"))["unknown_proxies"]
        row = Row({"proxies": str(self), "backends": str(self.backends), "ring traffic before": f"{idle:.0f} KB/s",
                   "with scrapes": f"{scraped:.0f} KB/s"})
        row.expect(not unknown, "the verdict has the answers of all proxies")
        row.expect(idle < scraped < MAX_KB_PER_SECOND, f"the ring carries less than {MAX_KB_PER_SECOND} KB/s")
        return row
