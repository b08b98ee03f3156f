"""The cases of recovery.py in which backends fail."""

import dataclasses
import pathlib
import subprocess
import time

import recovery_rig
from recovery_others import DovecotDirector, Haproxy
from recovery_rig import Generator, HeldSessions, Programs, Row, Site, Tier, wait_until

BACKENDS = 200
# Returning users a second, and how many return at most.
RATE = 500
MAX_RETURNING = 15_000
# Users for each held session. A generator has descriptors for that at the full size.
USERS_PER_SESSION = 1_300
MAX_LOGIN_SECONDS = 5
# Users with a session at a frozen backend wait for a fence command. The mock is as silent as a host that is off.
FENCE_COMMAND = 'health_fence_command = "/bin/true"'
HOMING, DOVECOT, HAPROXY = "Homing", "Dovecot 2.3", "HAProxy"


def draw(loadgen: pathlib.Path, result: pathlib.Path, picture: pathlib.Path) -> None:
    """Draws the users in service, which is the upper half of the generator's sheet."""
    subprocess.run([loadgen, "plot", "-o", picture, result], check=True)
    size, _, charts = picture.read_text().partition("\n")
    picture.write_text(size.replace("1000", "500") + "\n" + charts)


@dataclasses.dataclass(frozen=True)
class Failover:
    """`failing` backends are killed or frozen, and their users return when the proxy has marked all of them down."""

    proxy: str
    users: int
    failing: int
    is_frozen: bool = False
    picture: pathlib.Path | None = None

    def __str__(self) -> str:
        return f"{self.proxy}, {self.failing} {'frozen' if self.is_frozen else 'killed'}"

    def start(self, site: Site) -> Tier | DovecotDirector | Haproxy:
        if self.proxy == HOMING:
            return Tier(site, recovery_rig.addresses(3), FENCE_COMMAND if self.is_frozen else "")
        return DovecotDirector(site) if self.proxy == DOVECOT else Haproxy(site)

    def run(self, programs: Programs) -> Row:
        with Site(programs, BACKENDS) as site:
            tier = self.start(site)
            failing = set(site.backends[:self.failing])
            affected, others = recovery_rig.split(tier.place(self.users), failing)
            half = self.users // USERS_PER_SESSION // 2
            held = HeldSessions(site, tier.addresses, affected[:half] + others[:half])

            action = "freeze" if self.is_frozen else "kill"
            subprocess.run([*site.mock_control, action, *failing], check=True, capture_output=True)
            down_after = wait_until("the backends are down", lambda: failing <= tier.down())
            returning = affected[:MAX_RETURNING]
            storm = Generator(site, "returning", tier.addresses, returning, "--connections=6000",
                              f"--storm={len(returning) / RATE}")
            ever_down: set[str] = set()

            def is_over() -> bool:
                ever_down.update(tier.down())
                time.sleep(2)
                return storm.has_ended()

            wait_until("the users have returned", is_over)
            # A held client may just have begun a login at the frozen backend.
            time.sleep(recovery_rig.CLIENT_TIMEOUT if self.is_frozen else 10)
            logins, outages, conflicts = storm.result(), held.result()["recovery"], site.conflicts()
            if self.picture:
                draw(programs.loadgen, held.file.rename(site.folder / "Homing.json"), self.picture)

        p50, p99 = (logins["latency"][percentile] / 1e6 for percentile in ("p50", "p99"))
        never_back = logins["recovery"]["never_back"] + outages["never_back"]
        row = Row({"backends": str(self), "their users": f"{len(affected):,}", "down after": f"{down_after:.0f} s",
                   "login p50": f"{p50:.1f} s", "login p99": f"{p99:.1f} s",
                   "sessions hit": f"{outages['hit']:,} of {2 * half:,}",
                   "outage p99": f"{outages['latency']['p99'] / 1e6:.0f} s", "never back": f"{never_back:,}",
                   "on two backends": f"{conflicts:,}"})
        if self.proxy == HAPROXY:
            row.expect(conflicts > 0, "the mock backends notice users on two backends")
        if self.proxy == HOMING:
            row.expect(p99 <= MAX_LOGIN_SECONDS or bool(programs.beside),
                       f"99 % of the logins take {MAX_LOGIN_SECONDS} s at most")
            row.expect(conflicts == 0, "no user is on two backends")
            row.expect(never_back == 0, "all users get back")
            row.expect(outages["hit"] == half, "only the sessions of the failed backends are hit")
            row.expect(ever_down == failing, "no other backend goes down")
        return row
