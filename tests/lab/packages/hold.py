"""hold.py FILE: holds IMAP sessions at 127.0.0.1 until FILE exists. Half have TLS, and half of each kind send commands.

The exit status is 0 only if each session still has its mailbox open then.
"""

import imaplib
import pathlib
import sys
import time

PATIENCE = 180
# Three runs of Ansible's play take minutes beside other labs.
LONGEST_HOLD = 900
SESSIONS_OF_A_KIND = 10


def log_in(kind, user):
    session = kind("127.0.0.1", timeout=PATIENCE)
    session.login(user, "any")
    session.select()
    return session


def main():
    kinds = [imaplib.IMAP4, imaplib.IMAP4_SSL]
    sessions = [log_in(kind, f"user{number}") for kind in kinds for number in range(SESSIONS_OF_A_KIND)]
    print("logged in", flush=True)
    deadline = time.monotonic() + LONGEST_HOLD
    while not pathlib.Path(sys.argv[1]).exists():
        assert time.monotonic() < deadline, "the upgrade has not ended"
        for session in sessions[::2]:
            assert session.noop()[0] == "OK"
        time.sleep(0.05)
    for session in sessions:
        assert session.search(None, "ALL")[0] == "OK"
    print(f"all {len(sessions)} sessions have outlived the upgrade")


if __name__ == "__main__":
    main()
