"""The operator: takes the steps of docs/migrate by the pages' blocks, and by hand what their sentences say."""

import json
import re
import secrets
import tomllib

from clients import MTA
from machines import DOVECOT, HOMING, Proxy
from page_blocks import block
from parts.host import wait_until
from parts.waiting import expect
from tier import Tier

KEEP_A_COPY = block("docs/migrate/dovecot-director.md", "bash", "cp -a")
IMPORT = block("docs/migrate/dovecot-director.md", "", "config import")
START_HOMING = block("docs/migrate/dovecot-director.md", "", "enable --now homing")
STOP_POOLMON = block("docs/migrate/dovecot-director.md", "bash", "disable --now poolmon")
HEALTH = block("docs/migrate/dovecot-director.md", "toml", "health_check")
INCLUDE = block("docs/migrate/dovecot-director.md", "dovecot-2.4", "!include")
LMTP_FORMAT = block("docs/migrate/dovecot-director.md", "dovecot-2.4", "auth_username_format")
START_WITH_24 = block("docs/migrate/dovecot-director.md", "", "restart homing")
ONLY_REPORT = block("docs/migrate/dovecot-director.md", "toml", "health_act")
START_POOLMON = block("docs/migrate/dovecot-director.md", "bash", "enable --now poolmon")
STOP_HOMING = block("docs/migrate/dovecot-director.md", "", "disable --now homing")
RESTORE = block("docs/migrate/dovecot-director.md", "bash", "mv /etc")
LOGIN_PROCESSES = block("docs/guides/backends.md", "dovecot-2.3", "service_count")
IMPORT_PROXY = block("docs/migrate/dovecot-proxy.md", "", "config import")
RESTART_BOTH = block("docs/migrate/dovecot-proxy.md", "", "restart homing")
ONLY_AUTH = block("docs/migrate/dovecot-proxy.md", "dovecot-2.3", "protocols =")
IMPORTED = "/etc/homing/imported.toml"
RING_SECRET = "/etc/homing/ring-secret"
PLAIN_RING = "director_ring_tls_required = false\n"


def run_import(host: Proxy, commands: str) -> list[str]:
    """Returns the changes that the import lists for Dovecot: each a sentence, and the lines to append."""
    result = host.attempt(commands)
    expect(result.returncode == 0, f"`{commands}` fails at {host.address}: {result.stdout}{result.stderr}")
    return re.findall(r"^change in Dovecot: .*\n(?:(?:service |login_| |}).*\n)*", result.stderr, re.MULTILINE)


def change_dovecot(host: Proxy, changes: list[str]) -> None:
    for change in changes:
        sentence, lines = change.split("\n", 1)
        if place := re.search(rf"{DOVECOT}:(\d+): .*write port = 0 there", sentence):
            host.run(f"sed -i '{place[1]}s/= .*/= 0/' {DOVECOT}")
        else:
            expect(lines, f"the import asks for a change that the guide does not know: {sentence}")
            host.append(DOVECOT, lines)


def read_settings(host: Proxy, name: str) -> dict:
    return tomllib.loads(host.path(name).read_text())


def write_settings(host: Proxy, settings: dict) -> None:
    def lines(table: dict) -> str:
        return "".join(f"{key} = {json.dumps(value)}\n" for key, value in table.items() if key not in arrays)

    arrays = ("listener", "health_check")
    tables = "".join(f"[[{name}]]\n{lines(table)}" for name in arrays for table in settings.get(name, []))
    host.write(HOMING, lines(settings) + tables)


def put_back(tier: Tier, host: Proxy) -> None:
    for proxy in tier.proxies:
        wait_until(f"the ring is synced at {proxy.address}", proxy.is_synced)
    host.put_back()


def replace_director(tier: Tier, host: Proxy) -> None:
    host.install(tier.package)
    host.run(KEEP_A_COPY)
    change_dovecot(host, run_import(host, IMPORT))
    host.append(DOVECOT, LOGIN_PROCESSES)
    host.take_out()
    host.run(START_HOMING)
    host.has_homing = True
    put_back(tier, host)


def replace_poolmon(tier: Tier) -> None:
    first = tier.proxies[0]
    first.run(STOP_POOLMON)
    for host in tier.proxies:
        host.append(HOMING, HEALTH)
        host.run("homing upgrade")

    def has_all_votes() -> bool:
        rows = first.run("homing backend health").splitlines()
        return sum("3 good" in row and "in service" in row for row in rows) == len(tier.backends)

    wait_until("every host gives a good vote", has_all_votes)


def upgrade_dovecot(tier: Tier, host: Proxy) -> None:
    host.take_out()
    host.run("systemctl stop dovecot homing")
    settings = host.path(HOMING).read_text()
    host.switch_to("2.4")
    host.install(tier.package)
    host.write(HOMING, settings)
    tier.configure(host, "proxy-2.4.conf")
    host.append(DOVECOT, INCLUDE + LMTP_FORMAT)
    host.run(START_WITH_24)
    put_back(tier, host)


def prepare_backends(tier: Tier) -> None:
    for backend in tier.backends:
        tier.reconfigure(backend, LOGIN_PROCESSES)


def take_ports(tier: Tier, host: Proxy, protocol: str) -> None:
    """Homing takes over all imported settings, and the listeners of one protocol."""
    changes = run_import(host, IMPORT_PROXY)
    settings, imported = read_settings(host, HOMING), read_settings(host, IMPORTED)
    listeners = [listener for listener in imported["listener"] if listener["type"] == protocol]
    for listener in listeners:
        if "allow" in listener:
            listener["allow"].append(MTA)
    write_settings(host, imported | settings | {"listener": settings["listener"] + listeners})
    host.run("homing check; homing backend trust --yes")
    change_dovecot(host, [change for change in changes if re.search(f"\nservice ({protocol}|auth)", change)])
    restart_both(tier, host)
    host.run("umask 77; echo secret > password; homing check --login user0@example.org --password-file password")


def restart_both(tier: Tier, host: Proxy) -> None:
    host.take_out()
    host.run(RESTART_BOTH)
    put_back(tier, host)


def end_login_processes(tier: Tier, host: Proxy) -> None:
    settings = read_settings(host, HOMING)
    kept = [listener for listener in settings["listener"] if listener["type"] not in ("login", "notify", "userdb")]
    write_settings(host, settings | {"listener": kept})
    host.append(DOVECOT, ONLY_AUTH)
    restart_both(tier, host)


def close_ring(tier: Tier) -> None:
    """The steps of docs/guides/ring.md."""

    def has_tls(host: Proxy) -> bool:
        connections = [row["tls"] for row in json.loads(host.run("homing ring status --json"))]
        return True in connections and False not in connections

    secret = secrets.token_hex(32)
    for host in tier.proxies:
        settings = read_settings(host, HOMING)
        host.run(f"install -m 600 -o {settings['user']} /dev/null {RING_SECRET}; echo {secret} > {RING_SECRET}")
        write_settings(host, settings | {"director_ring_secret_file": RING_SECRET})
    for host in tier.proxies:
        host.run("homing upgrade")
        put_back(tier, host)
    wait_until("all connections of the ring have TLS", lambda: all(map(has_tls, tier.proxies)))
    for host in tier.proxies:
        host.edit(HOMING, PLAIN_RING, "")
        host.run("homing reload")


def restart_poolmon(tier: Tier) -> None:
    for host in tier.proxies:
        host.write(HOMING, ONLY_REPORT + PLAIN_RING + host.path(HOMING).read_text().replace(PLAIN_RING, ""))
        host.run("homing reload")
    tier.proxies[0].run(START_POOLMON)


def restore_director(tier: Tier, host: Proxy) -> None:
    host.take_out()
    host.has_homing = False
    host.run(STOP_HOMING)
    if host.init_pid != host.systems["2.3"]:
        host.run("systemctl stop dovecot")
        host.switch_to("2.3")
    host.run(RESTORE)
    put_back(tier, host)
