"""Takes all imap processes of the Dovecot on loopback, and each one that becomes free, until standard input ends.

Prints the number of its sessions when Dovecot first has no room. It bypasses the proxies, which would count its
failed logins.
"""

import imaplib
import resource
import select
import sys

# Dovecot's default mail_max_userip_connections. Together the users exceed its process_limit of 1024.
SESSIONS_OF_A_USER = 10
NAMES = [f"crowd{number}@example.org" for number in range(105)]


def main() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048))
    sessions: list[imaplib.IMAP4] = []
    pause = 0.0
    while not select.select([sys.stdin], [], [], pause)[0]:
        try:
            session = imaplib.IMAP4("127.0.0.1", timeout=60)
            session.login(NAMES[len(sessions) // SESSIONS_OF_A_USER], "secret")
            sessions.append(session)
        except (OSError, imaplib.IMAP4.error):
            if not pause:
                print(len(sessions), flush=True)
            pause = 0.5


if __name__ == "__main__":
    main()
