"""Reads the packets that cable.py has recorded, as an eavesdropper would: wire.py RECORD MTA WORD...

Fails if a word is readable, also in Base64, unless the connection is the MTA's. There the first word must be readable,
which shows that this program can read.
"""

import base64
import re
import socket
import struct
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

IPV4, TCP = 4, 6
BASE64 = re.compile(rb"[A-Za-z0-9+/]{8,}")


class Flow(NamedTuple):
    """One direction of a connection."""

    source: str
    source_port: int
    destination: str
    destination_port: int


def packets(record: bytes) -> Iterator[bytes]:
    """The last one may be cut off, since the cable still writes."""
    at = 0
    while at + 4 <= len(record):
        (size,) = struct.unpack_from("!I", record, at)
        at += 4 + size
        if at <= len(record):
            yield record[at - size : at]


def streams(record: bytes) -> dict[Flow, bytearray]:
    found: dict[Flow, bytearray] = defaultdict(bytearray)
    for packet in packets(record):
        if packet[0] >> 4 == IPV4 and packet[9] == TCP:
            segment = packet[4 * (packet[0] & 15) :]
            source_port, destination_port = struct.unpack_from("!HH", segment)
            flow = Flow(socket.inet_ntoa(packet[12:16]), source_port, socket.inet_ntoa(packet[16:20]), destination_port)
            found[flow] += segment[4 * (segment[12] >> 4) :]
    return found


def readable(stream: bytes) -> bytes:
    decoded = (base64.b64decode(text[: len(text) // 4 * 4]) for text in BASE64.findall(stream))
    return b"\n".join([stream, *decoded])


def main() -> None:
    record, mta, *words = sys.argv[1:]
    texts = {flow: readable(bytes(stream)) for flow, stream in streams(Path(record).read_bytes()).items()}
    found = [(flow, word) for flow, text in texts.items() for word in words if word.encode() in text]
    leaks = [f"{word} in {flow}" for flow, word in found if mta not in (flow.source, flow.destination)]
    if leaks:
        sys.exit("readable on the wire:\n" + "\n".join(leaks[:10]))
    if not any(word == words[0] for _, word in found):
        sys.exit(f"the record lacks the MTA's {words[0]}")
    print(*sorted({flow.destination_port for flow, text in texts.items() if text}))


if __name__ == "__main__":
    main()
