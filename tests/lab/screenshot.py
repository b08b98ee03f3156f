#!/usr/bin/env python3
"""The README's picture: one screen of the dashboard of a busy tier, one of whose backends is down.

    tests/lab/screenshot.py PROGRAM PICTURE.png

Three real proxies stand between this script's clients and its backends, which only pretend to have mail. All run in
namespaces of their own, and end with the script. Needs root and Debian's chromium-driver, and takes two minutes.
"""

import asyncio
import base64
import contextlib
import gc
import json
import os
import random
import resource
import secrets
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

PROXIES = [f"10.1.0.{host}" for host in range(2, 5)]
BACKENDS = [f"10.2.0.{host}" for host in range(11, 16)]
STOPPED = BACKENDS[2]
SCREEN = {"width": 1280, "height": 812, "deviceScaleFactor": 1, "mobile": False}
# Each takes two of this process's descriptors.
CLIENTS = 6000
USERS = 40_000
SESSION_SECONDS = 60
SENDERS = 30
# The dashboard's rates are averages of half a minute.
SETTLING_SECONDS = 30
PATIENCE_SECONDS = 90
MAIL = b"Subject: News\r\n\r\n" + (b"x" * 78 + b"\r\n") * 600
DRIVER_PORT = 9515
TOKEN = secrets.token_hex(32)

SETTINGS = """
proxies = "{proxies}"
director_ring_tls_required = false
backends = "{backends}"
hostname = "mail.example.org"
login_plain_networks = "10.0.0.0/8"
mail_unlimited_networks = "10.0.0.0/8"
http_tokens = "{directory}/tokens"
http_tls_required = false
log_level = "error"
user = "nobody"
cores = 1
listener = [
  {{ type = "imap", address = "{address}:143" }},
  {{ type = "lmtp", address = "{address}:24", allow = ["10.0.0.0/8"] }},
  {{ type = "http", address = "{address}:8080", allow = ["10.0.0.0/8"] }},
  {{ type = "ring", address = "{address}:9090" }},
  {{ type = "health", address = "{address}:9092" }},
  {{ type = "admin", path = "{directory}/{address}.admin" }},
]
health_check = [{{ protocol = "imap", interval = "5 s" }}]
"""


@contextlib.contextmanager
def until_closed(writer):
    with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
        yield


async def serve_imap(reader, writer):
    with until_closed(writer):
        writer.write(b"* OK [CAPABILITY IMAP4rev1 SASL-IR LITERAL+ AUTH=PLAIN] Ready\r\n")
        async for line in reader:
            tag, command, *_ = line.split()
            if command == b"FETCH":
                writer.write(b"* 1 FETCH (BODY[] {%d}\r\n%b)\r\n" % (len(MAIL), MAIL))
            writer.write(tag + b" OK [CAPABILITY IMAP4rev1] Done\r\n")


async def serve_lmtp(reader, writer):
    with until_closed(writer):
        writer.write(b"220 Ready\r\n")
        async for line in reader:
            if line == b"DATA\r\n":
                writer.write(b"354 Go on\r\n")
                await reader.readuntil(b"\r\n.\r\n")
            writer.write(b"250 2.0.0 OK\r\n")


def any_user():
    return b"user%d@example.org" % random.randrange(USERS)


async def read_mail():
    """One session after the other, each at any proxy."""
    await asyncio.sleep(random.uniform(0, SESSION_SECONDS))
    while True:
        reader, writer = await asyncio.open_connection(random.choice(PROXIES), 143)
        with until_closed(writer):
            await reader.readline()
            writer.write(b"a LOGIN %b secret\r\n" % any_user())
            await reader.readline()
            writer.write(b"b FETCH 1 BODY[]\r\n")
            await reader.readuntil(b"\r\nb OK")
            await reader.readline()
            await asyncio.wait_for(reader.read(), SESSION_SECONDS)


async def send_mail():
    """A delivery each second, at any proxy."""
    while True:
        await asyncio.sleep(random.uniform(0, 2))
        reader, writer = await asyncio.open_connection(random.choice(PROXIES), 24)
        with until_closed(writer):
            await reader.readline()
            for command in b"LHLO mx", b"MAIL FROM:<>", b"RCPT TO:<%b>" % any_user(), b"DATA", MAIL + b".", b"QUIT":
                writer.write(command + b"\r\n")
                while (await reader.readline()).startswith(b"250-"):
                    pass


async def drive(path, **body):
    """The answer to a command of the WebDriver protocol."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    url = f"http://127.0.0.1:{DRIVER_PORT}/session{path}"
    response = await asyncio.to_thread(opener.open, url, json.dumps(body).encode(), PATIENCE_SECONDS)
    return json.load(response)["value"]


async def wait_for_port(address, port):
    async with asyncio.timeout(PATIENCE_SECONDS):
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                _, writer = await asyncio.open_connection(address, port)
                return writer.close()
            await asyncio.sleep(0.2)


async def wait_for_text(window, wanted):
    for _ in range(PATIENCE_SECONDS):
        text = await drive(f"{window}/execute/sync", script="return document.body.innerText", args=[])
        if wanted in text:
            return
        await asyncio.sleep(1)
    sys.exit(f"the dashboard does not say {wanted!r}:\n{text}")


def start_driver(directory):
    subprocess.Popen(["chromedriver", f"--port={DRIVER_PORT}", "--silent"], env={**os.environ, "TMPDIR": directory})


async def open_dashboard():
    """Returns the window's path at the driver."""
    await wait_for_port("127.0.0.1", DRIVER_PORT)
    await wait_for_port(PROXIES[0], 8080)
    options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--no-proxy-server"]
    session = await drive("", capabilities={"alwaysMatch": {"goog:chromeOptions": {"args": options}}})
    window = "/" + session["sessionId"]
    await drive(f"{window}/goog/cdp/execute", cmd="Emulation.setDeviceMetricsOverride", params=SCREEN)
    await drive(f"{window}/url", url=f"http://{PROXIES[0]}:8080/")
    await wait_for_text(window, "Token")
    log_in = """document.querySelector('#token').value = arguments[0];
                document.querySelector('#door-form button').click()"""
    await drive(f"{window}/execute/sync", script=log_in, args=[TOKEN])
    return window


def start_proxies(program, directory):
    tokens = Path(directory, "tokens")
    tokens.write_text(f"picture read {TOKEN}\n")
    tokens.chmod(0o600)
    shutil.chown(tokens, "nobody")
    Path(directory).chmod(0o755)
    lists = {"proxies": " ".join(PROXIES), "backends": " ".join(BACKENDS)}
    for address in PROXIES:
        config = Path(directory, f"{address}.toml")
        config.write_text(SETTINGS.format(address=address, directory=directory, **lists))
        subprocess.Popen([program, "run", "--config", config])


async def take_picture(program, directory):
    running = [address for address in BACKENDS if address != STOPPED]
    await asyncio.start_server(serve_imap, running, 143, backlog=CLIENTS)
    await asyncio.start_server(serve_lmtp, running, 24)
    start_proxies(program, directory)
    start_driver(directory)
    window = await open_dashboard()
    await wait_for_text(window, "down by health")
    load = asyncio.gather(*(client() for client in [read_mail] * CLIENTS + [send_mail] * SENDERS))
    await asyncio.sleep(SESSION_SECONDS + SETTLING_SECONDS)
    await wait_for_text(window, f"1 of {len(BACKENDS)} need")
    await wait_for_text(window, "yes, but at risk")
    taken = await drive(f"{window}/goog/cdp/execute", cmd="Page.captureScreenshot", params={})
    if load.done():
        sys.exit(f"a client has failed: {load.exception()!r}")
    return base64.b64decode(taken["data"])


def main():
    if os.getpid() != 1:
        if len(sys.argv) != 3:
            sys.exit(__doc__)
        unshare = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        with tempfile.TemporaryDirectory() as directory:
            sys.exit(subprocess.call([*unshare, sys.executable, *sys.argv, directory]))
    program, picture, directory = sys.argv[1:]
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in PROXIES + BACKENDS:
        subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    # A pause of the collector would show as the login time of the backends.
    gc.disable()
    Path(picture).write_bytes(asyncio.new_event_loop().run_until_complete(take_picture(program, directory)))
    # The end of the namespace's first process ends the proxies, the browser and all connections.
    os._exit(0)


if __name__ == "__main__":
    main()
