"""A stand-in for Dovecot's master, which hands over its listeners from any descriptor on.

master.py FIRST PROGRAM ARG... makes three listeners in the working directory and starts the program as a service. It
prints what the program logs and says of its status, tells it to leave at the end of its own input, and ends as it does.
"""

import fcntl
import os
import socket
import struct
import sys
import threading

LISTENERS = ["director", "director-admin", "proxy-notify"]
GENERATION, ROOM = 5, 300


def listeners() -> list[int]:
    made = []
    for path in LISTENERS[:2]:
        server = socket.socket(socket.AF_UNIX)
        server.bind(path)
        server.listen()
        made.append(server.detach())
    os.mkfifo(LISTENERS[2])
    return [*made, os.open(LISTENERS[2], os.O_RDWR | os.O_NONBLOCK)]


def start(first: int, command: list[str], log: int, status: int, death: int) -> int:
    """The service process; what the master keeps before the listeners is a file and the end of a pipe."""
    handed = {2: log, 5: status, 6: death}
    fillers = [os.open("/dev/null", os.O_RDONLY), os.pipe()[0]]
    handed.update(zip(range(7, first), fillers, strict=False))
    handed.update(enumerate(listeners(), first))
    # Copies above all of these numbers, so that none is overwritten before it is used.
    copies = {number: fcntl.fcntl(fd, fcntl.F_DUPFD, 100) for number, fd in handed.items()}
    environment = {
        "DOVECOT_CHILD_PROCESS": "1",
        "DOVECOT_VERSION": "stand-in",
        "SERVICE_NAME": "director",
        "GENERATION": str(GENERATION),
        "CLIENT_LIMIT": str(ROOM),
        "SOCKET_COUNT": str(len(LISTENERS)),
    }
    for at, name in enumerate(LISTENERS):
        environment[f"SOCKET{at}_SETTINGS"] = name
    pid = os.fork()
    if pid:
        for fd in [*copies.values(), *handed.values()]:
            os.close(fd)
        return pid
    for number, copy in copies.items():
        os.dup2(copy, number, inheritable=True)
    os.execve(command[0], command, environment)


def report(log: int, status: int) -> None:
    """Lines of the log without what is Dovecot's own, and the first status."""
    _pid, generation, room = struct.unpack("=iII", os.read(status, 12))
    print(f"status: generation {generation}, room for {room}", flush=True)
    with open(log, "rb") as lines:
        for line in lines:
            print(line[2:].decode().strip(), flush=True)


def main() -> None:
    log, status, death = os.pipe(), os.pipe(), os.pipe()
    pid = start(int(sys.argv[1]), sys.argv[2:], log[1], status[1], death[1])
    reporter = threading.Thread(target=report, args=(log[0], status[0]), daemon=True)
    reporter.start()
    sys.stdin.read()
    os.close(death[0])
    _, ended = os.waitpid(pid, 0)
    reporter.join()
    sys.exit(os.waitstatus_to_exitcode(ended))


main()
