"""The settings that `homing config init` writes for the backends. The guests run with these."""

import socketserver
import subprocess
import threading
from pathlib import Path

import manual


class Greeter(socketserver.StreamRequestHandler):
    """Stands for a backend, since the guests start only with the command's result."""

    def handle(self) -> None:
        self.wfile.write(b"* OK [CAPABILITY IMAP4rev1] ready\r\n")
        for line in self.rfile:
            self.wfile.write(line.split()[0] + b" BAD unknown command\r\n")


def write(program: Path, directory: Path) -> str:
    """Writes the folder `site`, and returns its file for Dovecot 2.3."""
    with socketserver.TCPServer(("127.0.0.1", 143), Greeter) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        proxies = " ".join(manual.PROXIES)
        command = [str(program), "config", "init", str(directory / "site"), "--backends", "127.0.0.1"]
        options = ["--proxies", proxies, "--mta", proxies]
        subprocess.run(command + options, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, timeout=60, check=True)
        server.shutdown()
    return (directory / "site/backend/dovecot-2.3.conf").read_text()


def doveadm_password(directory: Path) -> str:
    return (directory / "site/proxy/doveadm-password").read_text().strip()
