"""A user of a proxy in all five protocols: visit.py ADDRESS USER. Where it ends up the backends tell.

Submission needs somebody who takes mail from the backends: for the time of the visit that is this program.
"""

import imaplib
import pathlib
import poplib
import socket
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "kit" / "clients"))

import lmtp  # pylint: disable=wrong-import-position
import sieve  # pylint: disable=wrong-import-position
import submission  # pylint: disable=wrong-import-position

TIMEOUT = 60
RELAY = ("127.0.0.10", 2525)


def take_mail(listener):
    while True:
        with listener.accept()[0] as connection:
            connection.sendall(b"220 relay ESMTP\r\n")
            for line in connection.makefile("rb"):
                connection.sendall(b"250 relay\r\n")
                if line.upper().startswith(b"QUIT"):
                    break


def main():
    address, user = sys.argv[1:]
    order = {"host": address, "user": user, "password": "any"}
    with imaplib.IMAP4(address, timeout=TIMEOUT) as imap:
        imap.login(user, "any")
        imap.select()
    pop3 = poplib.POP3(address, timeout=TIMEOUT)
    pop3.user(user)
    pop3.pass_("any")
    pop3.quit()
    sieve.visit({**order, "port": 4190})
    listener = socket.create_server(RELAY)
    threading.Thread(target=take_mail, args=[listener], daemon=True).start()
    submission.visit({**order, "port": 587})
    said = lmtp.deliver({"host": address, "port": 24, "to": [user], "token": "visit"})
    if said["codes"][user] != 250:
        raise RuntimeError(f"LMTP: {said}")


if __name__ == "__main__":
    main()
