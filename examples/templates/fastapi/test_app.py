import json
import unittest

from app import app


async def get(path, headers=()):
    """Calls the application without a server, and returns its JSON. FastAPI's TestClient would need another package."""
    body = bytearray()

    async def receive():
        return {"type": "http.request"}

    async def send(message):
        body.extend(message.get("body", b""))

    scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": list(headers)}
    await app(scope, receive, send)
    return json.loads(body)


class AppTest(unittest.IsolatedAsyncioTestCase):
    async def test_greets_by_name(self):
        self.assertEqual(await get("/hello/you"), {"message": "Hello, you!"})

    async def test_links_have_the_prefix_of_the_gateway(self):
        reply = await get("/", [(b"x-forwarded-prefix", b"/function/a")])
        self.assertEqual(reply["next"], "/function/a/hello/world")
