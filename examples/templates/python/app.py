"""Answers a POST with what was sent, and everything else with a greeting."""

import sys

from componentize_py_types import Err, Ok
from wit.exports.wasi import http_v0_2
from wit.imports.wasi.http_v0_2.types import (
    Fields,
    IncomingRequest,
    Method_Post,
    OutgoingBody,
    OutgoingResponse,
    ResponseOutparam,
)
from wit.imports.wasi.io_v0_2.streams import InputStream, OutputStream, StreamError_Closed

# Everything up here runs once, when the component is built.


@http_v0_2.incoming_handler.guest
class IncomingHandler(http_v0_2.IncomingHandler):
    def handle(self, request: IncomingRequest, response_out: ResponseOutparam) -> None:
        headers = Fields.from_list([("content-type", b"text/plain; charset=utf-8")])
        response = OutgoingResponse(headers)
        body = response.body()
        ResponseOutparam.set(response_out, Ok(response))
        with body.write() as out:
            if isinstance(request.method(), Method_Post):
                with request.consume() as sent, sent.stream() as stream:
                    for piece in pieces(stream):
                        write(out, piece)
            else:
                write(out, f"Hello from {{name}} at {request.path_with_query()}!\n".encode())
        OutgoingBody.finish(body, None)
        print("answered", file=sys.stderr)  # goes to the function's log


def pieces(stream: InputStream):
    """What comes, as it comes."""
    while True:
        try:
            yield stream.blocking_read(65536)
        except Err as error:
            if isinstance(error.value, StreamError_Closed):
                return
            raise


def write(out: OutputStream, data: bytes) -> None:
    """Writes all of it; the host takes 4096 bytes at a time."""
    for start in range(0, len(data), 4096):
        out.blocking_write_and_flush(data[start : start + 4096])
