"""The events of the production example's webmail: one user's trouble must stay that user's."""

import contextlib
import imaplib
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from clients import Connection
from hosts import Backend
from judge import Event, Page, Whose
from parts.host import wait_until
from parts.waiting import expect
from production import CONFIG, Site, block

ADDRESS = "10.6.0.2"
# Seconds for a click, with its wait for a worker. The faults that these events look for cost twice as much or more.
SLOW = 4


@dataclass(frozen=True)
class Click:
    name: str
    is_served: bool
    seconds: float


class Webmail:
    """Logs in for each click, by a few workers. It names the browser as the manual's plugin does."""

    def __init__(self, site: Site, workers: int) -> None:
        site.balancer.route("local", ADDRESS, "dev", "lo")
        self._tls = site.tls
        self._workers = ThreadPoolExecutor(workers)

    def click(self, name: str, browser: str | None, password: str = "secret") -> Future[Click]:
        """Without a `browser` the proxies and backends see the webmail's own address."""
        return self._workers.submit(self._serve, name, browser, password, time.monotonic())

    def _serve(self, name: str, browser: str | None, password: str, began: float) -> Click:
        with Connection(ADDRESS, self._tls) as connection:
            if browser:
                connection.xatom("ID", f'("x-originating-ip" "{browser}")')
            try:
                connection.login(name, password)
            except imaplib.IMAP4.error:
                return Click(name, False, time.monotonic() - began)
            connection.open_inbox()
            return Click(name, True, time.monotonic() - began)


def browsers(names: set[str], first: int) -> dict[str, str]:
    """An address for each user."""
    return {name: f"203.0.113.{number}" for number, name in enumerate(sorted(names), first)}


def expect_served(clicks: list[Future[Click]], within: float = SLOW) -> None:
    results = [click.result() for click in clicks]
    late = [click for click in results if not click.is_served or click.seconds > within]
    expect(not late, f"{len(late)} of {len(results)} clicks of other users fail or wait: {late}")


def expect_rejected(clicks: list[Future[Click]]) -> None:
    expect(not any(click.result().is_served for click in clicks), "a login succeeds that must fail")


@contextlib.contextmanager
def without_failover(site: Site, backend: Backend) -> Iterator[None]:
    """The backend keeps its users, as one with local disks does."""
    site.admin.run(f"homing backend health hold {backend.address}")
    try:
        yield
    finally:
        wait_until("probes succeed", lambda: not any(row["error"] for proxy in site.proxies for row in proxy.health()))
        site.admin.run(f"homing backend health release {backend.address}")


def typos(site: Site, backend: Backend) -> None:
    """Users mistype their names and passwords, while others log in for the first time."""
    webmail = Webmail(site, workers=8)
    users = list(browsers(site.residents(backend), 1).items())
    typists, others = users[:2], users[2:]
    mistyped = [webmail.click(name, browser, "secert") for name, browser in typists]
    mistyped += [webmail.click(f"usre{number}@example.org", f"203.0.113.10{number}") for number in range(2)]
    expect_rejected(mistyped)
    # Dovecot delays the typists' own right passwords.
    corrected = [webmail.click(name, browser) for name, browser in typists]
    expect_served([webmail.click(name, browser) for name, browser in others])
    expect_served(corrected, within=30)
    for _, browser in others:
        backend.run(f"journalctl -b -u dovecot | grep -qF 'rip={browser},'")


def stopped_backend(site: Site, backend: Backend) -> None:
    """Dovecot stays stopped for longer than the manual's short wait. Its users keep clicking."""
    webmail = Webmail(site, workers=4)
    victims = browsers(site.residents(backend), 20)
    others = browsers(site.residents(site.other(backend)), 40)
    short_wait = block("docs/guides/webmail.md", "toml", "mail_backend_wait")
    for proxy in site.proxies:
        proxy.edit(CONFIG, "[[", f"{short_wait}[[")
    site.at_all_proxies("homing reload")
    with without_failover(site, backend):
        backend.run("systemctl stop dovecot")
        try:
            # Each proxy's checks have been refused for 5 s by then.
            wait_until("checks fail", lambda: all(is_down(proxy.check(backend, "imap-143")) for proxy in site.proxies))
            failing = [webmail.click(name, browser) for name, browser in 2 * list(victims.items())]
            expect_served([webmail.click(name, browser) for name, browser in others.items()])
            expect_rejected(failing)
        finally:
            backend.run("systemctl start dovecot")
            for proxy in site.proxies:
                proxy.edit(CONFIG, short_wait, "")
            site.at_all_proxies("homing reload")


def is_down(check: dict) -> bool:
    return check.get("state") == "down"


def frozen_backend(site: Site, backend: Backend) -> None:
    """Dovecot freezes. The webmail names no client, and after a typo its address has one place at each proxy."""
    webmail = Webmail(site, workers=12)
    victims = sorted(site.residents(backend))
    expect_rejected([webmail.click(victims[0], None, "secert")])
    with without_failover(site, backend):
        backend.run("systemctl kill --signal=STOP dovecot")
        try:
            waiting = [webmail.click(name, None) for name in victims]
            time.sleep(2)
            others = [webmail.click(name, None) for name in site.residents(site.other(backend))]
            # Each proxy has two logins for the frozen backend. Each would keep the place for 15 s.
            expect_served(others, within=2 * SLOW)
            expect(not any(click.done() for click in waiting), "the backend is not frozen")
        finally:
            backend.run("systemctl kill --signal=CONT dovecot")
    expect_served(waiting, within=60)


ORDINARY = [Event("webmail-typos", typos)]
OUTAGES = [
    Event("webmail-stopped", stopped_backend, sessions_end=Whose.BACKEND, logins_fail=Whose.BACKEND, page=Page.MAY),
    Event("webmail-frozen", frozen_backend, backend=1, page=Page.MAY),
]
