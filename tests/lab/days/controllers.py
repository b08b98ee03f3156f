"""The backends' management controllers, which the manual's fence command reaches by a mock of `fence_ipmilan`."""

import threading
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from hosts import Backend
from judge import Journal, Seen

ADDRESS, PORT = "10.4.0.2", 623
BOOT_SECONDS = 10
AGENT = f"""#!/bin/sh
eval "$(grep -E '^(ip|action)=')"
state=$(curl -q -fsS -m 50 -X POST "http://{ADDRESS}:{PORT}/$ip/$action") || exit 1
[ "$action/$state" != "status/Chassis Power is off" ] || exit 2
"""


def serve(backends: list[Backend], journal: Journal) -> None:
    by_controller = {backend.address.replace("10.2.", "10.9."): backend for backend in backends}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            _, controller, request = self.path.split("/")
            backend = by_controller[controller]
            journal.note(Seen.FENCE, backend.address, f"power {request}")
            if request == "off":
                backend.power_off()
            elif request == "on":
                backend.has_power = True
                threading.Timer(BOOT_SECONDS, backend.boot).start()
            self.send_response(HTTPStatus.OK)
            self.end_headers()
            self.wfile.write(b"Chassis Power is on\n" if backend.has_power else b"Chassis Power is off\n")

        def log_message(self, format: str, *args: object) -> None:
            """The journal has each request."""

    threading.Thread(target=ThreadingHTTPServer((ADDRESS, PORT), Handler).serve_forever, daemon=True).start()
