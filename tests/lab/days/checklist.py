"""The production example of the last release follows the checklist of CHANGELOG.md, and goes back.

Each event has the steps that concern this site. Its users notice nothing but the drains.
"""

from hosts import Backend, Proxy
from judge import Event, Whose
from parts.host import wait_until
from parts.waiting import expect
from production import CONFIG, Site

NEW_PROGRAM = "/root/today/usr/bin/homing"
CHECK_BY_STARTTLS = 'tls = "starttls"\n'
CHECK_NAME = 'name = "storage"\n'
ALERT_RULES = "homing-alerts.yml"


class ReleasedSite(Site):
    """The proxies are as the release's page has left them."""

    def prepare_proxies(self) -> None:
        self.at_all_proxies("dpkg-deb -x today.deb today")


def install(site: Site, package: str) -> None:
    """One proxy at a time. The running process must be the package's program afterwards."""
    for proxy in site.proxies:
        old = proxy.run("homing --version")
        proxy.run(f"dpkg -i {package}")
        expect(proxy.run("homing --version") != old, f"{proxy.address} still has {old}")
        proxy.run("cmp /proc/$(systemctl show -P MainPID homing)/exe /usr/bin/homing")
        wait_until("three proxies serve", lambda: all(map(lists_three, site.proxies)))
        site.wait_until_served()


def lists_three(proxy: Proxy) -> bool:
    return proxy.attempt("homing proxy list").stdout.count(" serving ") == 3


def load_alert_rules(site: Site) -> None:
    rules = site.admin.path(f"/usr/share/homing/{ALERT_RULES}").read_text()
    site.monitor.write(f"/etc/prometheus/{ALERT_RULES}", rules)
    site.monitor.run(f"promtool check rules /etc/prometheus/{ALERT_RULES}; systemctl kill --signal=HUP prometheus")


def edit_storage_check(site: Site, old: str, new: str) -> None:
    for proxy in site.proxies:
        proxy.edit(CONFIG, old, new)
        proxy.run("homing reload")
    for backend in site.backends:
        site.admin.run(f"homing backend health {backend.address} --wait")
        expect(site.admin.check(backend, "storage").get("state") == "up", f"{backend.address} fails the storage check")


def prepare(site: Site, _backend: Backend) -> None:
    for proxy in site.proxies:
        proxy.run(f"{NEW_PROGRAM} check --upgrade")
        site.install_fence_command(proxy)
        proxy.run("homing reload")


def upgrade(site: Site, _backend: Backend) -> None:
    site.at_all_proxies(f"{NEW_PROGRAM} check --upgrade")
    install(site, "today.deb")


def complete(site: Site, _backend: Backend) -> None:
    load_alert_rules(site)
    edit_storage_check(site, CHECK_BY_STARTTLS, "")
    site.at_all_proxies("homing check --security")


def drain(site: Site, backend: Backend) -> None:
    site.admin.run(f"homing backend drain {backend.address} --within 5s --wait")
    expect(not backend.users() & site.residents(backend), f"{backend.address} is drained, and has sessions")
    site.admin.run(f"homing backend enable {backend.address}")


def go_back(site: Site, _backend: Backend) -> None:
    edit_storage_check(site, CHECK_NAME, CHECK_NAME + CHECK_BY_STARTTLS)
    install(site, "homing_*.deb")
    load_alert_rules(site)


EVENTS = [
    Event("before-the-upgrade", prepare),
    Event("upgrade", upgrade),
    Event("after-the-upgrade", complete),
    Event("drain", drain, backend=0, sessions_end=Whose.BACKEND, users_move=Whose.BACKEND),
    Event("going-back", go_back),
    Event("drain-after-going-back", drain, backend=1, sessions_end=Whose.BACKEND, users_move=Whose.BACKEND),
]
