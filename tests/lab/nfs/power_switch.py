"""The device behind the fence command: it powers a backend off on request, as IPMI or a switched outlet does."""

import threading
from collections.abc import Sequence
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from backend import Backend


class PowerSwitch:
    """Serves `POST /ADDRESS` on loopback. `command` is a fence command that uses it, and needs no privileges."""

    def __init__(self, backends: Sequence[Backend], directory: Path) -> None:
        by_address = {backend.address: backend for backend in backends}

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                backend = by_address.get(self.path.removeprefix("/"))
                if backend is None:
                    self.send_error(HTTPStatus.NOT_FOUND)
                    return
                backend.power_off()
                self.send_response(HTTPStatus.NO_CONTENT)
                self.end_headers()

            def log_message(self, format: str, *args: object) -> None:
                print(f"    power switch: {format % args}", flush=True)

        server = HTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.command = directory / "fence-backend"
        url = f"http://127.0.0.1:{server.server_port}/$1"
        self.command.write_text(f'#!/bin/sh\nexec /usr/bin/curl -q -fsS --noproxy "*" -X POST "{url}"\n')
        self.command.chmod(0o755)
