"""The users of the differential test."""

import base64
import hmac
import json
import pathlib
import re

from .wire import PROTOCOLS

PASSWORD = b"open-sesame"
KEY = b"a key that signs the tokens of this test"
# Users whose name is odd. They have the usual password.
NAMES = {
    "with a domain": b"ann@example.org",
    "with a blank": b"ann smith",
    "with a quote": b'ann"smith',
    "with a backslash": b"corp\\ann",
    "with an apostrophe": b"o'neill",
    "with a percent sign": b"ann%example.org",
    "with a plus sign": b"ann+lists",
    "with comma and equals sign": b"cn=ann,o=x",
    "in UTF-8": "jürgen".encode(),
    "in Latin-1": "jürgen".encode("latin-1"),
    "NIL": b"nil",
    "of 250 bytes": b"n" * 250,
}
# Odd passwords. Each belongs to the user that `owner` names.
PASSWORDS = {
    "with blanks": b"open  sesame",
    "after a blank": b" sesame",
    "before a blank": b"sesame ",
    "with a tab": b"open\tsesame",
    "with a quote": b'open"sesame',
    "with a backslash": b"open\\sesame\\",
    "with parentheses": b"(open)sesame",
    "with wildcards": b"open%se*sa]me",
    "like a literal": b"sesame{3}",
    "of one asterisk": b"*",
    "NIL": b"NIL",
    "with a control character": b"open\x02\x7fsesame",
    "with a CR": b"open\rsesame",
    "with an LF": b"open\nsesame",
    "in UTF-8": "öffne-dich-🔑".encode(),
    "in Latin-1": "öffne-dich".encode("latin-1"),
    "of 700 bytes": b"p" * 700,
}


def owner(password):
    return b"user%d" % list(PASSWORDS.values()).index(password)


def token(user, padding=0):
    """A JSON Web Token for `user`, longer by about `padding` bytes."""

    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    claims = {"sub": user.decode(), "exp": 4_000_000_000, "note": "x" * (padding * 3 // 4)}
    signed = b".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256", "typ": "JWT"}, claims))
    return signed + b"." + encode(hmac.digest(KEY, signed, "sha256"))


def write(order):
    """Writes the passwd-files of both Dovecots, and the key of the tokens."""
    directory = pathlib.Path(order["directory"])
    keys = directory / "keys/default/HS256"
    keys.mkdir(parents=True)
    (keys / "default").write_bytes(base64.b64encode(KEY))

    def line(user, password, fields=b""):
        # Dovecot escapes a name before it looks for it here.
        user = re.sub(rb"[\"'\\]", rb"\\\g<0>", user)
        return b"%s:{PLAIN.b64}%s::::::%s\n" % (user, base64.b64encode(password), fields)

    # After SCRAM or a token, Dovecot's proxy has no password but that of its passdb.
    users = [(name, PASSWORD, b"pass=" + PASSWORD) for name in (b"ann", b"anna", b"annie", b"ben", *NAMES.values())]
    users += [(owner(password), password, b"") for password in PASSWORDS.values()]
    users += [(name, PASSWORD, b"proxy_mech=XOAUTH2 pass=" + token(name)) for name in (b"tom", b"tim", b"cn=tom,o=x")]
    (directory / "masters").write_bytes(line(b"admin", PASSWORD))
    for protocol in PROTOCOLS:
        proxied = b"proxy=y host=%s port=%d " % (order["backend"].encode(), protocol.port)
        (directory / f"backend.{protocol.name}").write_bytes(b"".join(line(*user[:2]) for user in users))
        (directory / f"proxy.{protocol.name}").write_bytes(b"".join(line(*it[:2], proxied + it[2]) for it in users))
