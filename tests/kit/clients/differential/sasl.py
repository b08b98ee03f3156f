"""Logins by SASL. Each is tried in all four protocols."""

import base64
import hashlib
import hmac
from base64 import b64encode

from .accounts import NAMES, PASSWORD, PASSWORDS, owner, token
from .wire import PROTOCOLS, Dialogue, in_pieces, pipelined, starttls


def plain(user=b"ann", password=PASSWORD, mailbox=b""):
    return b64encode(b"\0".join([mailbox, user, password]))


# With two, one and no padding characters.
TWO, ONE, NONE = plain(b"ann"), plain(b"anna"), plain(b"annie")
BASE64 = {
    "with two padding characters": TWO,
    "with one padding character": ONE,
    "that needs no padding": NONE,
    "after a blank": b" " + TWO,
    "before a blank": TWO + b" ",
    "before three blanks": NONE + b"   ",
    "before a tab": TWO + b"\t",
    "with a blank inside": TWO[:8] + b" " + TWO[8:],
    "with a tab inside": TWO[:7] + b"\t" + TWO[7:],
    "with a CR inside": TWO[:8] + b"\r" + TWO[8:],
    "with a blank in its padding": TWO[:-1] + b" =",
}
BAD_BASE64 = {
    "without its two padding characters": TWO[:-2],
    "without its one padding character": ONE[:-1],
    "with half its padding": TWO[:-1],
    "with a padding character too many": TWO + b"=",
    "with needless padding": NONE + b"====",
    "with spare bits set": TWO[:-3] + bytes([TWO[-3] + 1]) + b"==",
    "in two padded parts": b64encode(b"\0ann") + b64encode(b"\0" + PASSWORD),
    "with a foreign character": TWO[:8] + b"!" + TWO[8:],
    "with text behind it": TWO + b" more",
    "of one equals sign": b"=",
}
PLAIN = {
    "with the own name twice": plain(mailbox=b"ann"),
    "with the own name in two cases": plain(mailbox=b"ANN"),
    "with a name in capitals": plain(b"ANN"),
    "of a master user": plain(b"admin", mailbox=b"ben"),
    "of a master user behind a separator": plain(b"ben*admin"),
    "for another user's mailbox": plain(mailbox=b"ben"),
    "with a wrong password": plain(password=b"wrong"),
    "with an empty password": plain(password=b""),
    "without a name": plain(b""),
    "with the name in the first field": plain(b"", mailbox=b"ann"),
    "with two fields": b64encode(b"ann\0" + PASSWORD),
    "with a NUL at its end": plain(password=PASSWORD + b"\0"),
    "with a fourth field": plain(password=PASSWORD + b"\0ben"),
    "with blanks around the name": plain(b" ann "),
    **{f"with a name {title}": plain(name) for title, name in NAMES.items()},
    **{f"with a password {title}": plain(owner(it), it) for title, it in PASSWORDS.items()},
}

TOM = token(b"tom")
AUTH = b"auth=Bearer " + TOM
# Tokens' messages, with | for the byte 1.
XOAUTH2 = {
    "as usual": b"user=tom|%s||" % AUTH,
    "with the token first": b"%s|user=tom||" % AUTH,
    "with another field first": b"host=mail|user=tom|%s||" % AUTH,
    "with a separator first": b"|user=tom|%s||" % AUTH,
    "with one separator at its end": b"user=tom|%s|" % AUTH,
    "with no separator at its end": b"user=tom|%s" % AUTH,
    "with a NUL at its end": b"user=tom|%s||\0" % AUTH,
    "with bearer in lower case": b"user=tom|auth=bearer %s||" % TOM,
    "with a key in capitals": b"USER=tom|%s||" % AUTH,
    "with a name in capitals": b"user=TOM|%s||" % AUTH,
    "with comma and equals sign": b"user=cn=tom,o=x|auth=Bearer %s||" % token(b"cn=tom,o=x"),
    "with one name twice": b"user=tom|user=tom|%s||" % AUTH,
    "with two names": b"user=tim|user=tom|%s||" % AUTH,
    "with another user's token": b"user=tim|%s||" % AUTH,
    "without a name": b"%s||" % AUTH,
    "without a token": b"user=tom|auth=||",
    "of 4 KB": b"user=tom|auth=Bearer %s||" % token(b"tom", 4000),
}
OAUTHBEARER = {
    **{
        f"with the header {header.decode()}": header + b"|%s||" % AUTH
        for header in b"n,a=tom, y,a=tom, n,a=tom a=tom, n,,a=tom, a=tom,n, n,a=tom,, n,a=tom,a=tom, n,a=tim,a=tom, "
        b"n,, n,a=, N,a=tom, n,A=tom, n,user=tom, F,n,a=tom, p=tls-unique,a=tom, n,a=tom,x=1,".split()
    },
    "with host and port": b"n,a=tom,|host=mail.example.org|port=143|%s||" % AUTH,
    "with a field behind the token": b"n,a=tom,|%s|port=143||" % AUTH,
    "with no separator at its end": b"n,a=tom,|%s" % AUTH,
    "with BEARER in capitals": b"n,a=tom,|auth=BEARER %s||" % TOM,
    "with an escaped name": b"n,a=cn=3Dtom=2Co=3Dx,|auth=Bearer %s||" % token(b"cn=tom,o=x"),
    "with the name as a field too": b"n,a=tom,|user=tom|%s||" % AUTH,
    "with another name as a field": b"n,a=tom,|user=tim|%s||" % AUTH,
    "with the name as a field alone": b"n,,|user=tom|%s||" % AUTH,
}
# The GS2 header, and the rest of the first message.
SCRAM = {
    "as usual": (b"n,,", b"n=ann,r=nonce"),
    "of a client that could bind": (b"y,,", b"n=ann,r=nonce"),
    "with channel binding": (b"p=tls-unique,,", b"n=ann,r=nonce"),
    "with the own name twice": (b"n,a=ann,", b"n=ann,r=nonce"),
    "with an empty authorization name": (b"n,a=,", b"n=ann,r=nonce"),
    "of a master user": (b"n,a=ben,", b"n=admin,r=nonce"),
    "with a name in capitals": (b"n,,", b"n=ANN,r=nonce"),
    "with an escaped name": (b"n,,", b"n=cn=3Dann=2Co=3Dx,r=nonce"),
    "with a name in UTF-8": (b"n,,", "n=jürgen,r=nonce".encode()),
    "with an extension": (b"n,,", b"n=ann,r=nonce,x=more"),
    "with a mandatory extension": (b"n,,", b"m=more,n=ann,r=nonce"),
    "with a second name": (b"n,,", b"n=ann,r=nonce,n=ben"),
    "with an odd nonce": (b"n,,", b"n=ann,r=\"=%{\\~" + b"x" * 200),
    "with the nonce first": (b"n,,", b"r=nonce,n=ann"),
    "with a flag in capitals": (b"N,,", b"n=ann,r=nonce"),
    "without a header": (b"", b"n=ann,r=nonce"),
}


def scram(header, first, bits=256, is_initial=True):
    """A step: a whole exchange (RFC 5802). Only its last reply counts."""
    digest, mechanism = f"sha{bits}", b"SCRAM-SHA-%d" % bits

    def step(connection):
        protocol, message = connection.protocol, b64encode(header + first)
        if not is_initial:
            connection.ask(protocol.auth(mechanism))
        line = connection.ask(protocol.auth(mechanism, message) if is_initial else protocol.response(message))
        challenge = base64.b64decode(protocol.challenge(line)) if connection.replies[-1] == "more" else b""
        if challenge.startswith(b"r="):
            fields = dict(part.split(b"=", 1) for part in challenge.split(b","))
            salted = hashlib.pbkdf2_hmac(digest, PASSWORD, base64.b64decode(fields[b"s"]), int(fields[b"i"]))
            final = b"c=%s,r=%s" % (b64encode(header), fields[b"r"])
            key = hmac.digest(salted, b"Client Key", digest)
            signature = hmac.digest(hashlib.new(digest, key).digest(), b",".join([first, challenge, final]), digest)
            connection.answer(final + b",p=" + b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))))
        connection.answer(b"")

    return step


def exchanges(protocol):
    """Titles and steps."""
    auth, response = protocol.auth, protocol.response
    login, name, password = auth(b"PLAIN", TWO), b64encode(b"ann"), response(b64encode(PASSWORD))
    for title, text in (BASE64 | BAD_BASE64).items():
        yield f"base64 {title}, initial", auth(b"PLAIN", text)
        yield f"base64 {title}, continued", auth(b"PLAIN"), response(text)
    for title, message in PLAIN.items():
        yield f"PLAIN {title}", auth(b"PLAIN", message)
    yield "PLAIN in lower case", auth(b"plain", TWO)
    yield "PLAIN with an initial response of no bytes", auth(b"PLAIN", b""), response(TWO)
    yield "PLAIN with an empty response", auth(b"PLAIN"), response(b"")
    yield "PLAIN with bare LF", auth(b"PLAIN")[:-2] + b"\n", response(TWO)[:-2] + b"\n"
    yield "PLAIN byte by byte", in_pieces(login, 1)
    yield "PLAIN with its response in pieces", auth(b"PLAIN"), in_pieces(response(TWO), 5)
    yield "PLAIN with its response unasked", pipelined(auth(b"PLAIN"), response(TWO))
    yield "PLAIN with a command behind it", pipelined(login, protocol.probe + b"\r\n")
    yield "PLAIN after a cancelled one", auth(b"PLAIN"), response(b"*"), login
    yield "PLAIN after a wrong password", auth(b"PLAIN", plain(b"ben", b"wrong")), login
    yield "PLAIN after an unknown mechanism", auth(b"X-UNKNOWN"), login
    yield "PLAIN after a cancel as initial response", auth(b"PLAIN", b"*"), login
    yield "PLAIN twice", login, auth(b"PLAIN", plain(b"ben"))
    ends = {"": b"\r\n", " and bare LF": b"\n", " and a blank": b" \r\n", " and a word": b" now\r\n"}
    for title, end in ends.items():
        yield f"PLAIN after STARTTLS{title}", starttls(protocol.starttls.lower() + end), *protocol.hello, login
    yield "LOGIN as usual", auth(b"LOGIN"), response(name), password
    yield "LOGIN in mixed case", auth(b"Login"), response(name), password
    yield "LOGIN with an initial response", auth(b"LOGIN", name), password
    yield "LOGIN with an empty initial response", auth(b"LOGIN", b"="), response(name), password
    yield "LOGIN with blanks behind base64", auth(b"LOGIN"), response(name + b" "), password
    yield "LOGIN with a NUL behind the name", auth(b"LOGIN", b64encode(b"ann\0")), password
    yield "LOGIN with a NUL behind the password", auth(b"LOGIN", name), response(b64encode(PASSWORD + b"\0"))
    yield "LOGIN with text behind a NUL", auth(b"LOGIN", b64encode(b"ann\0ben")), password
    yield "LOGIN with an empty name", auth(b"LOGIN"), response(b""), password
    yield "LOGIN with an empty password", auth(b"LOGIN", name), response(b"")
    yield "LOGIN cancelled at the password", auth(b"LOGIN", b64encode(b"ben")), response(b"*"), login
    for mechanism, messages in ((b"XOAUTH2", XOAUTH2), (b"OAUTHBEARER", OAUTHBEARER)):
        for title, message in messages.items():
            text = b64encode(message.replace(b"|", b"\x01"))
            # A token is refused by a challenge, which the client acknowledges (RFC 7628, section 3.2.3).
            yield f"{mechanism.decode()} {title}", auth(mechanism, text), lambda it: it.answer(b"\x01")
        usual = b64encode(next(iter(messages.values())).replace(b"|", b"\x01"))
        yield f"{mechanism.decode()} without an initial response", auth(mechanism.lower()), response(usual)
    for title, (header, first) in SCRAM.items():
        yield f"SCRAM {title}", scram(header, first)
    yield "SCRAM without an initial response", scram(*SCRAM["as usual"], is_initial=False)
    yield "SCRAM with SHA-1", scram(*SCRAM["as usual"], bits=1)
    yield "SCRAM cancelled", auth(b"SCRAM-SHA-1", b64encode(b"n,,n=ben,r=nonce")), response(b"*"), login


def dialogues():
    for protocol in PROTOCOLS:
        for title, *steps in exchanges(protocol):
            yield Dialogue(protocol, title, (*protocol.hello, *steps))
