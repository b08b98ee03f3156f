"""The ways in which Homing comes to trust a backend, for benches/counts.py."""

import dataclasses
import hashlib
import pathlib
import ssl
import subprocess

NEW_KEY = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"


@dataclasses.dataclass(frozen=True)
class Trust:
    """Without a CA any certificate is accepted, since the backend is at this machine."""

    row: str
    names_ca: bool = True
    has_pin: bool = False
    has_tickets: bool = False


ALL = [
    Trust("backend TLS, unverified", names_ca=False),
    Trust("backend TLS, pinned", has_pin=True),
    Trust("backend TLS, by a CA"),
    Trust("backend TLS, resumed", has_tickets=True),
]


def prepare(trust: Trust, address: str, folder: pathlib.Path) -> tuple[ssl.SSLContext, str, str]:
    """Makes certificates in `folder`. Returns the backend's context, Homing's settings, and its file of pins."""
    def run(script: str) -> bytes:
        return subprocess.run(["sh", "-ec", script], cwd=folder, check=True, capture_output=True).stdout

    folder.chmod(0o755)
    public_key = run(f"""
        {NEW_KEY} -subj /CN=CA -keyout ca.key -out ca.pem
        {NEW_KEY} -subj /CN=backend -CA ca.pem -CAkey ca.key -keyout backend.key -out backend.pem \\
            -addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE
        chmod 644 ca.pem
        openssl pkey -in backend.key -pubout -outform der""")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "backend.pem", folder / "backend.key")
    context.num_tickets = int(trust.has_tickets)
    settings = 'mail_backend_tls = "implicit"\n'
    if trust.names_ca:
        settings += f'ssl_client_ca_file = "{folder}/ca.pem"\n'
    pins = f"{address} sha256:{hashlib.sha256(public_key).hexdigest()}\n" if trust.has_pin else ""
    return context, settings, pins
