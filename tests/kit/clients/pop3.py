"""POP3."""

import poplib
import ssl

import scram

TIMEOUT = 90


def visit(order):
    unverified = ssl._create_unverified_context()  # pylint: disable=protected-access
    place = order["host"], order["port"]
    if order.get("tls"):
        connection = poplib.POP3_SSL(*place, context=unverified, timeout=TIMEOUT)
    else:
        connection = poplib.POP3(*place, timeout=TIMEOUT)
    try:
        if order.get("starttls"):
            connection.stls(unverified)
        if order.get("scram"):
            prove(connection, scram.Scram(order))
        else:
            connection.user(order["user"])
            connection.pass_(order["password"])
        return {"backend": find_backend(connection)}
    finally:
        connection.quit()


def prove(connection, client):
    """poplib knows no AUTH: the lines are sent by hand."""
    line = connection._shortcmd(f"AUTH {scram.NAME}")  # pylint: disable=protected-access
    while line.startswith(b"+ "):
        line = connection._shortcmd(client.answer(line[2:]))  # pylint: disable=protected-access


def find_backend(connection):
    """Looks for the message that the rig has put into every mailbox."""
    for number in range(1, connection.stat()[0] + 1):
        for line in connection.top(number, 0)[1]:
            if line.startswith(b"X-Backend: "):
                return line.split()[1].decode()
    raise RuntimeError("no message with X-Backend")


ORDERS = {"pop3.visit": visit}
