"""PROXY headers before a login. Each names the client's real port, by which the backend's log is read."""

import ipaddress
import select
import struct

from .sasl import plain
from .wire import IMAP, PATIENCE, PROTOCOLS, Dialogue

VERSION_1 = [
    *["TCP4 192.0.2.9 192.0.2.1 PORT 143\r\n", "TCP6 2001:db8::9 2001:db8::1 PORT 143\r\n"],
    *["TCP6 2001:0DB8:0:0:0:0:0:9 ::1 PORT 65535\r\n", "TCP6 ::ffff:192.0.2.9 ::ffff:192.0.2.1 PORT 143\r\n"],
    *["TCP4 192.0.2.9 0.0.0.0 PORT 143\r\n", "TCP4 192.0.2.9 192.0.2.1 PORT 0143\r\n", "UNKNOWN\r\n", "UNKNOWN \r\n"],
    *["UNKNOWN 192.0.2.9 192.0.2.1 PORT 143\r\n", "UNKNOWN any words\r\n", "UNKNOWN " + "f" * 91 + "\r\n"],
    *["UNKNOWNS\r\n", "TCP4 192.0.2.9 192.0.2.1 PORT 143\n\r\n", "TCP4 192.0.2.9 192.0.2.1 PORT 143 \r\n"],
    *["TCP4 2001:db8::9 2001:db8::1 PORT 143\r\n", "TCP6 192.0.2.9 192.0.2.1 PORT 143\r\n"],
    *["TCP4 192.0.2.9 192.0.2.1 PORT 65536\r\n", "tcp4 192.0.2.9 192.0.2.1 PORT 143\r\n"],
    *["UDP4 192.0.2.9 192.0.2.1 PORT 143\r\n", "TCP4 192.0.2.9 192.0.2.1 PORT\r\n"],
]


def field(kind, value):
    return struct.pack("!BH", kind, len(value)) + value


def tls(*fields):
    return field(0x20, b"\x01\0\0\0\0" + b"".join(fields))


IPV4, IPV6 = (
    b"".join(ipaddress.ip_address(it).packed for it in pair) + b"PO\0\x8f"
    for pair in (("192.0.2.9", "192.0.2.1"), ("2001:db8::9", "2001:db8::1"))
)
UNIX = b"/run/client".ljust(108, b"\0") + b"/run/balancer".ljust(108, b"\0")
LOCAL, PROXY = 0x20, 0x21
FIELDS = {
    "an unknown field": field(0x77, b"any"),
    "a cloud's field": field(0xEA, b"\x01vpce-0123"),
    "an empty field": field(0xE0, b""),
    "padding": field(4, bytes(30)),
    "ALPN": field(1, b"imap"),
    "a server name": field(2, b"mail.example.org"),
    "an empty server name": field(2, b""),
    "a server name that is no UTF-8": field(2, b"m\xe4il"),
    "a checksum of three bytes": field(3, b"abc"),
    "a unique id": field(5, bytes(range(128))),
    "a unique id of 200 bytes": field(5, bytes(200)),
    "a namespace that is no UTF-8": field(0x30, b"\xff"),
    "TLS": tls(field(0x21, b"TLSv1.3"), field(0x23, b"TLS_AES_128_GCM_SHA256")),
    "TLS with odd fields": tls(field(0x22, b"J\xfcrgen"), field(0x2F, b"new")),
    "TLS cut short": field(0x20, b"\x01"),
    "a field of 1400 bytes": field(0xE1, bytes(1400)),
    "a field of 3000 bytes": field(0xE1, bytes(3000)),
    "a field cut short": field(0xE1, bytes(9))[:-1],
    "two spare bytes": b"\0\0",
}
# The command, the family, and what follows the length. PO stands for the port.
VERSION_2 = {
    "TCP over IPv4": (PROXY, 0x11, IPV4),
    "TCP over IPv6": (PROXY, 0x21, IPV6),
    "IPv4 cut short": (PROXY, 0x11, IPV4[:8]),
    "UDP over IPv4": (PROXY, 0x12, IPV4),
    "UDP over IPv6": (PROXY, 0x22, IPV6),
    "Unix stream": (PROXY, 0x31, UNIX),
    "Unix stream without paths": (PROXY, 0x31, b""),
    "Unix datagram": (PROXY, 0x32, UNIX),
    "UNSPEC": (PROXY, 0, b""),
    "UNSPEC with addresses": (PROXY, 0, IPV4),
    "UNSPEC with a field": (PROXY, 0, field(4, b"")),
    "UNSPEC stream": (PROXY, 0x01, b""),
    "IPv4 of no transport": (PROXY, 0x10, IPV4),
    "an unknown family": (PROXY, 0x41, IPV4),
    "an unknown transport": (PROXY, 0x13, IPV4),
    "an unknown command": (0x22, 0x11, IPV4),
    "an unknown version": (0x31, 0x11, IPV4),
    "LOCAL": (LOCAL, 0, b""),
    "LOCAL with addresses": (LOCAL, 0x11, IPV4),
    "LOCAL with addresses of no family": (LOCAL, 0, IPV4),
    "LOCAL with a family and no addresses": (LOCAL, 0x11, b""),
    "LOCAL with UDP": (LOCAL, 0x12, IPV4),
    "LOCAL with Unix paths": (LOCAL, 0x31, UNIX),
    "LOCAL with an unknown family": (LOCAL, 0xFF, b"any"),
    "LOCAL with a field": (LOCAL, 0, tls()),
    "LOCAL with a field cut short": (LOCAL, 0x11, IPV4 + b"\x02\0"),
    **{f"IPv4 with {title}": (PROXY, 0x11, IPV4 + it) for title, it in FIELDS.items()},
}


def version_1(text):
    return lambda port: f"PROXY {text}".replace("PORT", str(port)).encode()


def version_2(command, family, rest):
    start = b"\r\n\r\n\0\r\nQUIT\n" + struct.pack("!BBH", command, family, len(rest))
    return lambda port: start + rest.replace(b"PO\0\x8f", struct.pack("!HH", port, 143))


def whole(header, more=b""):
    return lambda connection: connection.send(header(connection.port) + more)


def split(header, at):
    def step(connection):
        data = header(connection.port)
        connection.send(data[:at])
        # Dovecot hangs up once it has looked at the part. Homing shows nothing, so it gets a moment.
        select.select([connection.sock], [], [], PATIENCE if connection.proxy.name == "dovecot" else 0.1)
        connection.send(data[at:])

    return step


def dialogues():
    def dialogue(protocol, title, header):
        return Dialogue(protocol, f"PROXY {title}", (*protocol.hello, protocol.auth(b"PLAIN", plain())), header)

    for text in VERSION_1:
        yield dialogue(IMAP, "v1 " + ascii(text.removesuffix("\r\n"))[1:-1], whole(version_1(text)))
    for title, parts in VERSION_2.items():
        yield dialogue(IMAP, f"v2 {title}", whole(version_2(*parts)))
    for version, header in (("v1", version_1(VERSION_1[0])), ("v2", version_2(PROXY, 0x11, IPV4))):
        yield from (dialogue(protocol, f"{version} as usual", whole(header)) for protocol in PROTOCOLS)
        yield from (dialogue(IMAP, f"{version} split at {at}", split(header, at)) for at in (1, 13, 20, -1))
        early = whole(header, IMAP.auth(b"PLAIN", plain()))
        yield Dialogue(IMAP, f"PROXY {version} and a login in one packet", (lambda it: it.reply(),), early)
