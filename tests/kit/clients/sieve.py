"""ManageSieve: just enough to log in and to ask for the server's name."""

import base64
import re
import socket

import scram

TIMEOUT = 90


def visit(order):
    with socket.create_connection((order["host"], order["port"]), timeout=TIMEOUT) as connection:
        stream = connection.makefile("rwb")
        read_response(stream)
        if order.get("scram"):
            prove(stream, scram.Scram(order))
        else:
            secret = f"\0{order['user']}\0{order['password']}".encode()
            command(stream, f'AUTHENTICATE "PLAIN" "{base64.b64encode(secret).decode()}"')
        text = command(stream, "CAPABILITY")
        command(stream, "LOGOUT")
        return {"backend": re.search(r'"IMPLEMENTATION" "([^"]*)"', text).group(1)}


def prove(stream, client):
    """The server's last message may come with its OK, or before that."""
    first = client.answer("")
    stream.write(f'AUTHENTICATE "{scram.NAME}" "{first}"\r\n'.encode())
    stream.flush()
    while True:
        line = stream.readline().decode().strip()
        if line.startswith("{"):
            line = f'"{stream.readline().decode().strip()}"'
        last = re.match(r'OK \(SASL "([^"]*)"\)', line)
        if last:
            client.answer(last.group(1))
        if line.startswith("OK"):
            return
        if not line.startswith('"'):
            raise RuntimeError(f"ManageSieve: {line or 'closed'}")
        stream.write(f'"{client.answer(line[1:-1])}"\r\n'.encode())
        stream.flush()


def command(stream, line):
    stream.write(f"{line}\r\n".encode())
    stream.flush()
    return read_response(stream)


def read_response(stream):
    """All lines up to and with the one that ends a response; only OK is good."""
    text = ""
    while True:
        line = stream.readline().decode()
        text += line
        word = line.split(" ")[0].strip().upper()
        if word == "OK":
            return text
        if word in ("NO", "BYE", ""):
            raise RuntimeError(f"ManageSieve: {line.strip() or 'closed'}")


ORDERS = {"sieve.visit": visit}
