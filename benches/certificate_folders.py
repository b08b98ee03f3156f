"""Folders with many certificates for benches/certificates.py, as certbot and lego leave them.

OpenSSL issues one certificate for each of 100 keys. All others are copies with another name and serial number, signed
again here. The folders lie in memory, so that no disk is measured.
"""

import dataclasses
import functools
import hashlib
import pathlib
import shutil
import ssl
import subprocess
import sys

# The bench mounts a tmpfs of its own here.
FOLDERS = pathlib.Path("/dev/shm")
AUTHORITY = pathlib.Path("/var/cache/homing/bench-certificates/authority")
KEYS = 100
NEW_KEY = {"ECDSA": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "RSA": ["rsa:2048"]}
FIRST_SERIAL = 0x4142434445464748 << 64
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
ECDSA_WITH_SHA256 = bytes.fromhex("300a06082a8648ce3d040302")
INTEGER, BIT_STRING, SEQUENCE = 0x02, 0x03, 0x30
# In place of a public CA's URLs, policies and signed timestamps, so that the files have a realistic size.
PADDING = "nsComment=" + "x" * 450


def domain(number: int) -> str:
    """All have the same length, so that one can replace another in DER and in a ClientHello."""
    return f"customer{number:07}.example"


def host(number: int) -> str:
    return f"mail.{domain(number)}"


def openssl_issue(name: str, kind: str, subject: str, issuer: str | None, *extensions: str) -> None:
    signer = ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
    subprocess.run(["openssl", "req", "-x509", "-nodes", "-sha256", "-days", "3650", "-subj", f"/CN={subject}",
                    "-set_serial", str(FIRST_SERIAL + (name == "issuer")), "-newkey", *NEW_KEY[kind], *signer,
                    "-keyout", f"{name}.key", "-out", f"{name}.pem",
                    *(word for extension in (*extensions, PADDING) for word in ("-addext", extension))],
                   cwd=AUTHORITY, check=True, capture_output=True)


def prepare_authority() -> None:
    if (AUTHORITY / "complete").exists():
        return
    shutil.rmtree(AUTHORITY, ignore_errors=True)
    AUTHORITY.mkdir(parents=True)
    openssl_issue("root", "RSA", "Bench root", None, "keyUsage=keyCertSign")
    openssl_issue("issuer", "ECDSA", "Bench issuer", "root", "keyUsage=keyCertSign")
    names = ",".join(f"DNS:{service}.{domain(0)}" for service in ("mail", "imap", "smtp"))
    for kind in NEW_KEY:
        for number in range(KEYS):
            openssl_issue(f"{kind}-{number}", kind, host(0), "issuer", f"subjectAltName={names}",
                          "basicConstraints=critical,CA:FALSE", "extendedKeyUsage=serverAuth")
    (AUTHORITY / "complete").touch()


@functools.cache
def authority_file(name: str) -> str:
    return (AUTHORITY / name).read_text()


@functools.cache
def issuer_numbers() -> tuple[int, int, int]:
    """The issuer's private key, its inverse, and the x coordinate of its public key."""
    sec1 = subprocess.run(["openssl", "ec", "-in", AUTHORITY / "issuer.key", "-outform", "DER"],
                          check=True, capture_output=True).stdout
    private = int.from_bytes(sec1[7:39])
    return private, pow(private, -1, P256_ORDER), int.from_bytes(sec1[-64:-32]) % P256_ORDER


def der(tag: int, content: bytes) -> bytes:
    """For less than 128 bytes, or from 256 to 65,535."""
    length = bytes([len(content)]) if len(content) < 128 else b"\x82" + len(content).to_bytes(2)
    return bytes([tag]) + length + content


def sign(body: bytes) -> bytes:
    """ECDSA with the private key as its nonce, which needs no curve arithmetic. Each signature is valid, and
    reveals the key: only the bench may trust this CA."""
    private, inverse, r = issuer_numbers()
    s = inverse * (int.from_bytes(hashlib.sha256(body).digest()) + r * private) % P256_ORDER
    return der(SEQUENCE, b"".join(der(INTEGER, part.to_bytes(part.bit_length() // 8 + 1)) for part in (r, s)))


def issue(kind: str, number: int, serial: int) -> tuple[str, str]:
    """A customer's chain and key, in PEM. The serial number selects the key."""
    template = f"{kind}-{serial % KEYS}"
    whole = ssl.PEM_cert_to_DER_cert(authority_file(f"{template}.pem"))
    # The certificate and its signed part each begin with a header of four bytes.
    body = whole[4:8 + int.from_bytes(whole[6:8])]
    body = body.replace(domain(0).encode(), domain(number).encode())
    body = body.replace(FIRST_SERIAL.to_bytes(16), (FIRST_SERIAL + serial).to_bytes(16), 1)
    signed = der(SEQUENCE, body + ECDSA_WITH_SHA256 + der(BIT_STRING, b"\0" + sign(body)))
    return ssl.DER_cert_to_PEM_cert(signed) + authority_file("issuer.pem"), authority_file(f"{template}.key")


@dataclasses.dataclass(frozen=True)
class Folder:
    """The certificates of customers 0 to `count` - 1: ECDSA in certbot's layout, RSA in lego's."""

    kind: str
    count: int

    def __str__(self) -> str:
        return f"{self.count:,} {self.kind}"

    @property
    def name(self) -> str:
        return f"{self.kind.lower()}-{self.count}"

    @property
    def is_of_certbot(self) -> bool:
        return self.kind == "ECDSA"

    def pair(self, name: str, parent: pathlib.Path = FOLDERS) -> tuple[pathlib.Path, pathlib.Path]:
        """The paths of chain and key, for a host name or `*`."""
        root = parent / self.name
        if self.is_of_certbot:
            return root / f"live/{name}/fullchain.pem", root / f"live/{name}/privkey.pem"
        return root / f"{name}.crt", root / f"{name}.key"

    def store(self, number: int, serial: int) -> None:
        """Issues or renews a certificate. certbot replaces links, and lego writes in place."""
        pair = self.pair(host(number))
        pair[0].parent.mkdir(parents=True, exist_ok=True)
        if self.is_of_certbot:
            (FOLDERS / self.name / "archive" / host(number)).mkdir(parents=True, exist_ok=True)
        else:
            pair[0].with_suffix(".issuer.crt").write_text(authority_file("issuer.pem"))
            pair[0].with_suffix(".json").touch()
        for path, text in zip(pair, issue(self.kind, number, serial), strict=True):
            if self.is_of_certbot:
                target = f"../../archive/{host(number)}/{path.stem}{serial}.pem"
                (path.parent / target).write_text(text)
                path.unlink(missing_ok=True)
                path.symlink_to(target)
            else:
                path.write_text(text)

    def prepare(self) -> None:
        print(f"issuing {self}", file=sys.stderr)
        (FOLDERS / self.name).mkdir(mode=0o700)
        for number in range(self.count):
            self.store(number, number)
