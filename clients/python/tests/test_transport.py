"""Failures that a healthy node does not produce, from a server with scripted responses."""

import pickle
import socket
import tempfile
import threading
import unittest

import onrush_client as onrush


def response(status: int, body: bytes, headers: str = "") -> bytes:
    return f"HTTP/1.1 {status} X\r\ncontent-length: {len(body)}\r\n{headers}\r\n".encode() + body


class Transport(unittest.TestCase):
    def serve(self, *connections: list[bytes]) -> onrush.Client:
        """A client of a server that sends each list of responses on one connection, and then closes that."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.closed = threading.Semaphore(0)

        def run() -> None:
            for responses in connections:
                with listener.accept()[0] as connection, connection.makefile("rb") as requests:
                    for text in responses:
                        while requests.readline().strip():
                            pass
                        connection.sendall(text)
                self.closed.release()

        threading.Thread(target=run, daemon=True).start()
        return self.enterContext(onrush.Client(f"127.0.0.1:{listener.getsockname()[1]}", timeout=5))

    def test_a_connection_is_reused_until_the_node_closes_it(self) -> None:
        client = self.serve([response(200, b"a"), response(200, b"b")], [response(200, b"c")])
        self.assertEqual([client.objects().get("key") for _ in range(2)], [b"a", b"b"])
        self.assertTrue(self.closed.acquire(timeout=5))
        self.assertEqual(client.objects().get("key"), b"c")

    def test_a_request_without_a_response_is_not_repeated(self) -> None:
        with self.assertRaises(onrush.TransportError) as caught:
            self.serve([b""], [response(200, b"1")]).keys().add("count")
        self.assertTrue(caught.exception.sent)

    def test_a_download_that_ends_early_is_an_error(self) -> None:
        chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n"
        for text in (response(200, b"content")[:-1], chunked):
            self.assertRaises(onrush.TransportError, self.serve([text]).objects().get, "key")

    def test_an_error_keeps_its_details_across_processes(self) -> None:
        client = self.serve([response(429, b'{"code": "rate_limited", "message": "slow down"}', "retry-after: 3\r\n")])
        with self.assertRaises(onrush.RateLimited) as caught:
            client.functions()
        error = pickle.loads(pickle.dumps(caught.exception))
        self.assertEqual((str(error), error.status, error.retry_after), ("rate_limited: slow down", 429, 3))

    def test_unknown_codes_and_pages_of_proxies_are_api_errors(self) -> None:
        codes = {b'{"code": "new", "message": ""}': "new", b"<h1>404</h1>": "unknown", b"[]": "unknown"}
        for body, code in codes.items():
            with self.assertRaises(onrush.ApiError) as caught:
                self.serve([response(404, body)]).keys().get("key")
            self.assertEqual((type(caught.exception), caught.exception.code), (onrush.ApiError, code))

    def test_an_error_within_a_log_is_raised(self) -> None:
        client = self.serve([response(200, b'{"text": "a"}\n{"code": "unauthenticated", "message": "revoked"}\n')])
        lines = client.logs("hello", follow=True)
        self.assertEqual(next(lines).text, "a")
        self.assertRaises(onrush.Unauthenticated, next, lines)

    def test_a_token_file_from_windows_has_the_same_token(self) -> None:
        for encoding in ("utf-8-sig", "utf-16"):
            with tempfile.NamedTemporaryFile() as file:
                file.write("secret \r\n".encode(encoding))
                file.flush()
                with onrush.Client("127.0.0.1:7070", token=f"@{file.name}") as client:
                    self.assertIn("'Bearer secret'", repr(vars(client._transport)))

    def test_a_token_is_neither_sent_in_plain_text_nor_quoted(self) -> None:
        for api, token in [("http://127.0.0.1:7070", "secret"), ("127.0.0.1:7070", "secret\nmore")]:
            with self.assertRaises(ValueError) as caught:
                onrush.Client(api, token=token)
            self.assertNotIn("secret", str(caught.exception))
