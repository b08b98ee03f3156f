"""SCRAM-SHA-256 as a client (RFC 5802, RFC 7677)."""

import base64
import hashlib
import hmac
import secrets

NAME = "SCRAM-SHA-256"


class Scram:
    """Answers each challenge of a server in turn, and raises if the server does not know the password either."""

    def __init__(self, order):
        self.password = order["password"].encode()
        self.first = f"n={order['user']},r={secrets.token_hex(12)}"
        self.expected = None
        self.steps = iter([self.begin, self.prove, self.verify])

    def __call__(self, challenge=b""):
        return next(self.steps)(challenge.decode())

    def begin(self, _):
        return f"n,,{self.first}"

    def prove(self, challenge):
        fields = dict(part.split("=", 1) for part in challenge.split(","))
        salt = base64.b64decode(fields["s"])
        salted = hashlib.pbkdf2_hmac("sha256", self.password, salt, int(fields["i"]))
        final = f"c=biws,r={fields['r']}"
        text = f"{self.first},{challenge},{final}".encode()
        key = hmac.digest(salted, b"Client Key", "sha256")
        signature = hmac.digest(hashlib.sha256(key).digest(), text, "sha256")
        proof = bytes(one ^ other for one, other in zip(key, signature, strict=True))
        server = hmac.digest(salted, b"Server Key", "sha256")
        self.expected = base64.b64encode(hmac.digest(server, text, "sha256")).decode()
        return f"{final},p={base64.b64encode(proof).decode()}"

    def verify(self, challenge):
        if challenge != f"v={self.expected}":
            raise RuntimeError(f"a server that does not know the password: {challenge}")
        return ""

    def answer(self, challenge):
        """The same in base64."""
        return base64.b64encode(self(base64.b64decode(challenge)).encode()).decode()
