"""A server with the public key of a token, which counts its requests."""

import json
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ISSUE_TOKEN = """
const algorithm = { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256", modulusLength: 2048 };
const pair = await crypto.subtle.generateKey({ ...algorithm, publicExponent: Uint8Array.of(1, 0, 1) }, true, ["sign"]);
const encode = (value) => Buffer.from(value).toString("base64url");
const signed = [{ alg: "RS256" }, { sub: "ada" }].map((part) => encode(JSON.stringify(part))).join(".");
const signature = await crypto.subtle.sign(algorithm, pair.privateKey, Buffer.from(signed));
const { kty, n, e } = await crypto.subtle.exportKey("jwk", pair.publicKey);
console.log(JSON.stringify({ token: `${signed}.${encode(signature)}`, keys: [{ kty, n, e }] }));
"""


class IdentityProvider(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), KeysHandler)
        issued = json.loads(subprocess.run(["deno", "eval", ISSUE_TOKEN], capture_output=True, check=True).stdout)
        self.token: str = issued["token"]
        self.keys = json.dumps({"keys": issued["keys"]}).encode()
        self.origin = f"http://127.0.0.1:{self.server_port}"
        self.requested_paths: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class KeysHandler(BaseHTTPRequestHandler):
    server: IdentityProvider
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self.server.requested_paths.append(self.path)
        self.send_response(200)
        self.send_header("cache-control", "max-age=600")
        self.send_header("content-length", str(len(self.server.keys)))
        self.end_headers()
        self.wfile.write(self.server.keys)

    def log_message(self, *_: object, **__: object) -> None:
        """A line for each request would be most of the output."""
