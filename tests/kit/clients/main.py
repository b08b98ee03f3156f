"""A mail client that is driven from outside.

Reads one order per line from standard input, a JSON object, and answers each with one line, a JSON
object that has "ok" and says how many "seconds" it took. Orders: imap.visit, pop3.visit, sieve.visit, submission.visit (log in, find out
which backend this is, leave), submission.send, submission.open, webmail.visit, webmail.open, webmail.send, lmtp.deliver, differential.accounts, differential.compare, and sessions that stay open: imap.open, then imap.noop,
imap.whereami, imap.idle, imap.done, imap.wait_end, imap.wait_ends, imap.logout by the session's name.
"""

import importlib
import json
import sys
import time


def answer(order):
    """What the servers say goes back as an answer; only a mistake in the order itself raises."""
    # Most clients need one protocol, and importing all of them would double the cost of a start.
    module = importlib.import_module(order["do"].partition(".")[0])
    action = module.ORDERS[order["do"]]
    start = time.monotonic()
    try:
        said = {"ok": True, **(action(order) or {})}
    except Exception as error:  # pylint: disable=broad-except
        said = {"ok": False, "error": f"{type(error).__name__}: {error}"}
    return {**said, "seconds": time.monotonic() - start}


def main():
    for line in sys.stdin:
        print(json.dumps(answer(json.loads(line))), flush=True)


if __name__ == "__main__":
    main()
