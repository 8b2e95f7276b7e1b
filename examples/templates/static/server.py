"""Serves the folder public/ on $PORT."""

import os
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer


class Handler(SimpleHTTPRequestHandler):
    def send_header(self, keyword, value):
        # The gateway removes /function/NAME from the path. The redirect from /folder to /folder/ needs it again.
        if keyword == "Location":
            value = self.headers.get("x-forwarded-prefix", "") + value
        super().send_header(keyword, value)

    def list_directory(self, path):
        self.send_error(404)


class Server(ThreadingHTTPServer):
    request_queue_size = 128


server = Server(("127.0.0.1", int(os.environ["PORT"])), partial(Handler, directory="public"))
print("listening on port", server.server_port)
server.serve_forever()
