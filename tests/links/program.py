"""The code of all functions. It answers with what it knows, and notes each call in the file `$JOURNAL`."""

import json
import os
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# Each deploy replaces this line, so that workers must fetch new code.
EDITION = 0


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        began = time.time()
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        if self.path.startswith("/subscribe/"):
            self.respond(b"", {"grip-hold": "stream", "grip-channel": f"live/{self.path.split('/')[2]}"})
            return
        if self.path == "/alone":
            time.sleep(0.2)
        call = {"path": self.path, "body": body, "edition": EDITION, "secret": int(os.environ.get("KEY", 0))}
        line = json.dumps(call | {"began": began, "ended": time.time()}).encode()
        with open(os.environ["JOURNAL"], "ab", buffering=0) as journal:
            journal.write(line + b"\n")
        # The next step of a workflow gets the response.
        self.respond(body.encode() or line, {})

    do_POST = do_GET

    def respond(self, body: bytes, headers: dict[str, str]) -> None:
        self.send_response_only(200)
        for name, value in (headers | {"content-length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
