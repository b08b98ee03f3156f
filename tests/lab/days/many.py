"""many.py ADDRESS NAME...: holds ten IMAP sessions with TLS for each of these users at once, and then ends them.

The exit status is 0 only if each has logged in, and still works when the last one has.
"""

import imaplib
import sys
from concurrent.futures import ThreadPoolExecutor

# Dovecot's default mail_max_userip_connections.
SESSIONS_OF_A_USER = 10
# Seconds. A proxy gives a login up after 30.
PATIENCE = 60


def main() -> None:
    address, *names = sys.argv[1:]

    def log_in(name: str) -> imaplib.IMAP4:
        session = imaplib.IMAP4_SSL(address, timeout=PATIENCE)
        session.login(name, "secret")
        return session

    sessions = []
    with ThreadPoolExecutor(len(names)) as pool:
        for _ in range(SESSIONS_OF_A_USER):
            sessions += pool.map(log_in, names)
    for session in sessions:
        session.noop()
    for session in sessions:
        session.logout()
    print(f"{len(sessions)} sessions at once")


if __name__ == "__main__":
    main()
