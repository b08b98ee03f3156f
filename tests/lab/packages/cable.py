"""A cable between hosts that are network namespaces: cable.py PID ADDRESS PID ADDRESS... Kernels without pairs of
virtual Ethernet devices have TUN devices, whose packets are carried here. It ends with any host.

A packet goes to the host with its IPv4 address. Any other packet goes to the first host, or from it to the second.

With RECORD=FILE each packet is also written to that file, for wire.py.
"""

import ctypes
import fcntl
import os
import selectors
import socket
import struct
import subprocess
import sys

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
PACKET = 65536
DESTINATION = slice(16, 20)


def end_of_cable(pid, address):
    """A device `cable` in the namespace of this process."""
    with open(f"/proc/{pid}/ns/net", "rb") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"cable", TUN_WITHOUT_HEADER))
    for words in (
        ["addr", "add", f"{address}/24", "dev", "cable"],
        ["link", "set", "cable", "up"],
    ):
        subprocess.run(["ip", *words], check=True)
    return device


def main():
    hosts = zip(sys.argv[1::2], sys.argv[2::2], strict=True)
    ends = {socket.inet_aton(ip): end_of_cable(pid, ip) for pid, ip in hosts}
    first, second, *_ = ends.values()
    record = os.environ.get("RECORD") or os.devnull
    with selectors.DefaultSelector() as selector, open(record, "wb", buffering=0) as copies:
        for end in ends.values():
            selector.register(end, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                packet = os.read(key.fd, PACKET)
                copies.write(struct.pack("!I", len(packet)) + packet)
                other = second if key.fd == first else first
                os.write(ends.get(packet[DESTINATION], other), packet)


if __name__ == "__main__":
    main()
