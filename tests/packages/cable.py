"""A cable between two hosts that are network namespaces: cable.py PID ADDRESS PID ADDRESS. Kernels without pairs of
virtual Ethernet devices have TUN devices, whose packets are carried here. It ends with either host.
"""

import ctypes
import fcntl
import os
import selectors
import struct
import subprocess
import sys

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001
PACKET = 65536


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
    ends = [end_of_cable(*sys.argv[at : at + 2]) for at in (1, 3)]
    with selectors.DefaultSelector() as selector:
        for end, other in zip(ends, reversed(ends), strict=True):
            selector.register(end, selectors.EVENT_READ, other)
        while True:
            for key, _ in selector.select():
                os.write(key.data, os.read(key.fd, PACKET))


if __name__ == "__main__":
    main()
