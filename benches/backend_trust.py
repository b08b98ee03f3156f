"""A backend's certificate from a CA, and the ways in which Homing comes to trust it."""

import dataclasses
import functools
import hashlib
import pathlib
import ssl
import subprocess
import tempfile

NEW_KEY = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
NAME = "backend.example"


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


@dataclasses.dataclass(frozen=True)
class Issued:
    """The texts of PEM files. `backend` has the certificate and its key."""

    ca: str
    backend: str
    pin: str

    def write(self, folder: pathlib.Path) -> None:
        for name, text in ("ca.pem", self.ca), ("backend.pem", self.backend):
            (folder / name).write_text(text)
            (folder / name).chmod(0o644)


@functools.cache
def issue(*addresses: str) -> Issued:
    """A certificate for these addresses and for NAME, from a new CA."""
    names = ",".join([f"DNS:{NAME}", *(f"IP:{address}" for address in addresses)])
    script = f"""
        {NEW_KEY} -subj /CN=CA -keyout ca.key -out ca.pem
        {NEW_KEY} -subj /CN=backend -CA ca.pem -CAkey ca.key -keyout backend.key -out backend.pem \\
            -addext subjectAltName={names} -addext basicConstraints=CA:FALSE
        cat backend.key >> backend.pem
        openssl pkey -in backend.key -pubout -outform der"""
    with tempfile.TemporaryDirectory() as folder:
        public_key = subprocess.run(["sh", "-ec", script], cwd=folder, check=True, capture_output=True).stdout
        ca, backend = (pathlib.Path(folder, name).read_text() for name in ("ca.pem", "backend.pem"))
    return Issued(ca, backend, f"sha256:{hashlib.sha256(public_key).hexdigest()}")


def prepare(trust: Trust, address: str, folder: pathlib.Path) -> tuple[ssl.SSLContext, str, str]:
    """Puts certificates into `folder`. Returns the backend's context, Homing's settings, and its file of pins."""
    folder.chmod(0o755)
    issued = issue(address)
    issued.write(folder)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "backend.pem")
    context.num_tickets = int(trust.has_tickets)
    settings = 'mail_backend_tls = "implicit"\n'
    if trust.names_ca:
        settings += f'ssl_client_ca_file = "{folder}/ca.pem"\n'
    pins = f"{address} {issued.pin}\n" if trust.has_pin else ""
    return context, settings, pins
