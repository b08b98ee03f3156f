#!/usr/bin/env python3
"""`make bench-long-link`: the throughput of one IMAP session over a fast link with high latency.

    benches/long_link.py [--rounds 10] [--megabytes 32] [--beside OTHER]

Homing and a direct connection use the same link in turns. All traffic stays in two new network namespaces.
A run with the usual program and size writes its section of benches/results.md. The other build is only printed.
Needs root, two CPUs, /dev/net/tun and `ip`.
"""

import argparse
import collections
import contextlib
import ctypes
import dataclasses
import fcntl
import io
import multiprocessing
import os
import pathlib
import select
import socket
import socketserver
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import figures
import proxy_rig
from proxy_rig import Running, Target

HEADING = "## The mail proxy on a long link"
# Seconds in each direction.
DELAY = 0.025
# Jumbo frames keep the process that delays them from being the limit. With much larger packets the first receive
# window holds only two or three, and it often fails to grow behind a proxy.
MTU = 9000
# The proxies are in the near namespace. The addresses are those for documentation.
PROXY_NET = "192.0.2"
NEAR, FAR = f"{PROXY_NET}.100", proxy_rig.FAR
# A transfer hangs if it takes this many seconds.
TRANSFER_LIMIT = 60
CHUNK = 1 << 20
LINE = 1000
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
LIBC = ctypes.CDLL(None, use_errno=True)
# It has no command: the client connects to the backend.
DIRECT = Target("direct", "", "", [])


@dataclasses.dataclass(frozen=True)
class Layout:
    """Which side of the proxy has the long link."""

    name: str
    client: str
    backend: str


LAYOUTS = [Layout("distant client", FAR, NEAR), Layout("distant backend", NEAR, FAR)]
DIRECTIONS = ["download", "upload"]
# Mbit/s of each round, by case and target.
Measured = dict[str, dict[str, list[float]]]


class Host:
    """A new network namespace with one end of the link. The calling thread stays in it."""

    def __init__(self, address: str, peer: str) -> None:
        if LIBC.unshare(CLONE_NEWNET):
            sys.exit(f"a network namespace needs root: {os.strerror(ctypes.get_errno())}")
        self.namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"long", TUN_WITHOUT_HEADER))
        for command in ("link set lo up", f"link set dev long up mtu {MTU} txqueuelen 5000",
                        f"address add {address} dev long", f"route add {peer.rpartition('.')[0]}.0/24 dev long"):
            subprocess.run(["ip", *command.split()], check=True)
        # No connection learns from an earlier one.
        pathlib.Path("/proc/sys/net/ipv4/tcp_no_metrics_save").write_text("1")

    def enter(self) -> None:
        """New sockets and processes of the calling thread then belong to this namespace."""
        if LIBC.setns(self.namespace, CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")


def carry(one: int, other: int, seconds: float, delay: float) -> None:
    """Delays the packets between two TUN devices, as netem would. It ends with its parent, or after this time."""
    parent, end = os.getppid(), time.monotonic() + seconds
    queue: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while (now := time.monotonic()) < end and os.getppid() == parent:
        wait = max(0.0, queue[0][0] - now) if queue else 1.0
        for device in select.select([one, other], [], [], wait)[0]:
            queue.append((time.monotonic() + delay, other if device == one else one, os.read(device, MTU)))
        while queue and queue[0][0] <= now:
            _, device, packet = queue.popleft()
            os.write(device, packet)


@contextlib.contextmanager
def link(seconds: float, delay: float = DELAY) -> Iterator[dict[str, Host]]:
    """Runs the link for at most this time, and gives its hosts by address."""
    hosts = {FAR: Host(FAR, NEAR), NEAR: Host(NEAR, FAR)}
    subprocess.run(["ip", "route", "add", "local", f"{PROXY_NET}.0/24", "dev", "lo"], check=True)
    process = multiprocessing.get_context("fork").Process(
        target=carry, args=(hosts[NEAR].device, hosts[FAR].device, seconds, delay))
    process.start()
    try:
        yield hosts
    finally:
        process.kill()
        process.join()


def send_message(connection: socket.socket, size: int) -> None:
    chunk = memoryview((b"x" * 78 + b"\r\n") * (CHUNK // 80))
    for at in range(0, size, len(chunk)):
        connection.sendall(chunk[:size - at])


def read_message(reader: io.BufferedIOBase, size: int) -> None:
    chunk, end = memoryview(bytearray(CHUNK)), time.monotonic() + TRANSFER_LIMIT
    while size and time.monotonic() < end and (count := reader.readinto1(chunk[:size])):
        size -= count
    if size:
        raise ConnectionError(f"{size} bytes of the message are missing")


class Backend(socketserver.StreamRequestHandler):
    """A mock IMAP session. The number of a message is its size."""

    timeout = TRANSFER_LIMIT
    disable_nagle_algorithm = True
    # The login and one transfer need fewer.
    COMMANDS = 10

    def handle(self) -> None:
        """A proxy may end a session with a reset. The client reports each transfer that fails."""
        with contextlib.suppress(ConnectionError):
            self.serve()

    def serve(self) -> None:
        self.wfile.write(b"* OK [CAPABILITY IMAP4rev1 LITERAL+ SASL-IR AUTH=PLAIN] ready\r\n")
        for _ in range(self.COMMANDS):
            match self.rfile.readline(LINE).split():
                case [tag, b"FETCH", size, _]:
                    self.wfile.write(b"* %s FETCH (BODY[] {%s}\r\n" % (size, size))
                    send_message(self.connection, int(size))
                    self.wfile.write(b")\r\n")
                case [tag, b"APPEND", _, literal]:
                    read_message(self.rfile, int(literal.strip(b"{+}")) + len(b"\r\n"))
                case [tag, b"LOGIN", _, password] if password.startswith(b'"wrong-'):
                    self.wfile.write(tag + b" NO [AUTHENTICATIONFAILED] wrong\r\n")
                    continue
                case [tag, *_]:
                    pass
                case _:
                    return
            self.wfile.write(tag + b" OK done\r\n")


@contextlib.contextmanager
def backend(host: Host, address: str) -> Iterator[None]:
    host.enter()
    with socketserver.ThreadingTCPServer((address, 143), Backend) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def expect(reader: io.BufferedIOBase, start: bytes) -> None:
    if not (line := reader.readline(LINE)).startswith(start):
        raise ConnectionError(f"expected {start!r}, received {line!r}")


def transfer(address: str, direction: str, size: int) -> float:
    """Returns the Mbit/s of one message in a new session, from the command to its tagged reply."""
    with socket.create_connection((address, 143), TRANSFER_LIMIT) as connection, connection.makefile("rb") as reader:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        expect(reader, b"* OK")
        connection.sendall(b"a LOGIN user password\r\n")
        expect(reader, b"a OK")
        start = time.monotonic()
        if direction == "download":
            connection.sendall(b"b FETCH %d BODY[]\r\n" % size)
            expect(reader, b"* %d FETCH" % size)
            read_message(reader, size)
            expect(reader, b")")
        else:
            connection.sendall(b"b APPEND INBOX {%d+}\r\n" % size)
            send_message(connection, size)
            connection.sendall(b"\r\n")
        expect(reader, b"b OK")
        return size * 8e-6 / (time.monotonic() - start)


def measure(layout: Layout, hosts: dict[str, Host], builds: list[Target], rounds: int, size: int) -> Measured:
    """All proxies run at the same time and work in turns."""
    found: Measured = collections.defaultdict(lambda: collections.defaultdict(list))
    addresses = {DIRECT.name: layout.backend}
    text = f'login_plain_networks = "{layout.client}"\nmail_backends_without_tls = "{layout.backend}"'
    text += proxy_rig.HOMING.replace("{backends}", layout.backend)
    with contextlib.ExitStack() as stack:
        stack.enter_context(backend(hosts[layout.backend], layout.backend))
        hosts[NEAR].enter()
        for number, build in enumerate(builds):
            proxy = stack.enter_context(Running(dataclasses.replace(build, text=text), number, PROXY_NET))
            addresses[build.name] = proxy.address
        # `Running` checks its ports when it stops.
        stack.callback(hosts[NEAR].enter)
        hosts[layout.client].enter()
        for direction in DIRECTIONS:
            case = f"{direction}, {layout.name}"
            for target in proxy_rig.turns([*builds, DIRECT], rounds):
                try:
                    found[case][target.name].append(rate := transfer(addresses[target.name], direction, size))
                except OSError as error:
                    sys.exit(f"{case}: {target.name} has failed: {error}")
                print(f"{case}: {target.name} {rate:.0f} Mbit/s", file=sys.stderr)
    return found


def table(found: Measured, others: list[str]) -> str:
    names = [*others, "homing"]
    rows = [[case, *(f"{statistics.median(rates[name]):,.0f}" for name in names),
             *(figures.spread(figures.ratios(rates["homing"], rates[name])) for name in others)]
            for case, rates in found.items()]
    return figures.table(["Mbit/s", *names, *(f"Homing / {name}" for name in others)], rows)


def tcp_settings() -> str:
    """The sentence that names what limits a direct connection."""
    control, send, receive = (pathlib.Path(f"/proc/sys/net/ipv4/tcp_{name}").read_text().split()[-1]
                              for name in ("congestion_control", "wmem", "rmem"))
    return (f"The congestion control is `{control}`. The kernel allows {int(send) / 2**20:g} MiB for a send buffer "
            f"and {int(receive) / 2**20:g} MiB for a receive buffer.")


def write(text: str, rounds: int, megabytes: int) -> None:
    proxy_rig.write(HEADING, [
        (f"Written by `make bench-long-link`, {rounds} rounds in turns. {proxy_rig.about_medians(rounds)} "
         "The proxy has one CPU. Client, mock backend and link have the other."),
        (f"TUN devices join two network namespaces. A process delays each packet by {DELAY * 1000:g} ms in each "
         f"direction. The link has no rate limit and an MTU of {MTU:,} bytes. Either the client or the backend is "
         "behind it; the other one is on the proxy's host. The direct connection uses the same link without a proxy. "
         f"{tcp_settings()}"),
        (f"Each transfer is one FETCH or APPEND of {megabytes} MB in a new IMAP session without TLS. Its time runs "
         "from the command to the tagged reply, so it includes TCP's slow start. Homing has no memory cap, and the "
         "session has wide buffers."),
    ], text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--megabytes", type=int, default=32, help="the size of the message")
    proxy_rig.add_programs(parser, load=False)
    options = parser.parse_args()
    if min(options.rounds, options.megabytes) < 1:
        parser.error("--rounds and --megabytes must be at least 1")
    builds = proxy_rig.builds(options)
    os.sched_setaffinity(0, {0})
    found: Measured = {}
    with link(len(LAYOUTS) * len(DIRECTIONS) * (len(builds) + 1) * options.rounds * TRANSFER_LIMIT) as hosts:
        for layout in LAYOUTS:
            found |= measure(layout, hosts, builds, options.rounds, options.megabytes * 10**6)
    print(table(found, [DIRECT.name, *(build.name for build in builds[:-1])]))
    if all(getattr(options, name) == parser.get_default(name) for name in ("homing", "megabytes")):
        write(table(found, [DIRECT.name]), options.rounds, options.megabytes)


if __name__ == "__main__":
    main()
