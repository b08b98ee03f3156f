"""Submission: after the login, EHLO is answered by the backend, with its host name."""

import smtplib
import ssl

import scram

TIMEOUT = 90
SESSIONS = []


def visit(order):
    connection = smtplib.SMTP(timeout=TIMEOUT, local_hostname="client.example.com")
    connection.connect(order["host"], order["port"])
    try:
        connection.ehlo()
        if order.get("scram"):
            connection.auth(scram.NAME, scram.Scram(order), initial_response_ok=False)
        else:
            connection.login(order["user"], order["password"])
        code, text = connection.ehlo()
        if code != 250:
            raise RuntimeError(f"EHLO: {code} {text}")
        return {"backend": text.decode().split("\n")[0]}
    finally:
        connection.close()


def login(order):
    """After STARTTLS, by the mechanism of the order and from its address."""
    place = {"host": order["host"], "port": order["port"], "source_address": (order["from"], 0)}
    connection = smtplib.SMTP(**place, timeout=TIMEOUT, local_hostname="client.example.com")
    try:
        connection.starttls(context=ssl._create_unverified_context())  # pylint: disable=protected-access
        connection.ehlo()
        connection.user, connection.password = order["user"], order["password"]
        mechanism = order["mechanism"]
        connection.auth(mechanism, getattr(connection, f"auth_{mechanism.lower()}"))
    except Exception:
        connection.close()
        raise
    return connection


def send(order):
    connection = login(order)
    try:
        message = f"Subject: {order['subject']}\r\n\r\nHello.\r\n"
        connection.sendmail("ann@example.org", ["ben@example.org"], message)
        connection.quit()
    finally:
        connection.close()


def open_session(order):
    """It stays until this program ends."""
    SESSIONS.append(login(order))


ORDERS = {"submission.visit": visit, "submission.send": send, "submission.open": open_session}
