"""The differential test's client. It holds each dialogue with Dovecot's proxy and with Homing.

| module | what it has |
|---|---|
| `accounts` | the users, their passwords and their tokens |
| `wire` | the four protocols, the steps of a dialogue, and how one is held |
| `sasl`, `commands`, `headers` | the dialogues |
| `intended` | where Homing differs from Dovecot, and why |
"""

import fnmatch
import pathlib
import re
import time
from concurrent.futures import ThreadPoolExecutor

from . import accounts, commands, headers, intended, sasl, wire

SIDE_BY_SIDE = 60
LOGIN = re.compile(rb"-login: Info: Logged in: port=(\d+),? from=(\S+?),? user=<(.*)>,? by=<(.*)>")


def backend_logins(log, served, own_address):
    """Who has logged in at the backend, by the client's port. Its log may be late for the sessions of `served`."""
    deadline = time.monotonic() + wire.PATIENCE
    while True:
        logins = {}
        for port, *fields in LOGIN.findall(pathlib.Path(log).read_bytes()):
            address, user, master = (field.decode(errors="backslashreplace") for field in fields)
            login = user + f" by {master}" * (master != user) + f" from {address}" * (address != own_address)
            logins.setdefault(int(port), []).append(login)
        missing = [name for port, name in served.items() if port not in logins]
        if not missing:
            return logins
        if time.monotonic() > deadline:
            raise RuntimeError(f"served without a login at the backend: {missing}")
        time.sleep(0.05)


def compare(order):
    """One row for each dialogue: both outcomes, and the intended differences that name it."""
    everything = [*sasl.dialogues(), *commands.dialogues(), *headers.dialogues()]
    proxies = {name: wire.Proxy(name, order[name], order["client"]) for name in ("dovecot", "homing")}
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        jobs = {(name, it.name): pool.submit(proxies[name].hold, it) for it in everything for name in proxies}
    held = {key: job.result() for key, job in jobs.items()}
    served = {it.port: key for key, it in held.items() if it.is_served}
    logins = backend_logins(order["log"], served, order["client"])

    def row(name):
        outcomes = {proxy: held[proxy, name] for proxy in proxies}
        return {
            "name": name,
            "intended": [it for it, patterns in named if any(fnmatch.fnmatchcase(name, p) for p in patterns)],
            "said": {proxy: it.said for proxy, it in outcomes.items()},
            **{
                proxy: {"replies": " ".join(it.replies), "login": "; ".join(logins.get(it.port, []))}
                for proxy, it in outcomes.items()
            },
        }

    named = [
        ({"reason": it[0], "login": it[1], "unstable": it in intended.UNSTABLE}, it[2:]) for it in intended.DIFFERENCES
    ]
    names = [it.name for it in everything]
    unused = [pattern for _, patterns in named for pattern in patterns if not fnmatch.filter(names, pattern)]
    return {"rows": [row(name) for name in names], "unused": unused}


ORDERS = {"differential.accounts": accounts.write, "differential.compare": compare}
