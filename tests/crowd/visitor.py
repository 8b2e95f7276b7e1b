"""One visitor of examples/tickets, who does what its page does in a browser."""

import asyncio
import json
import random
import re
import time

from gateways import CONNECTION_ERRORS, Gateways, Response, read_body, send


class Visitor:
    def __init__(self, number: int, pages: Gateways, calls: Gateways, faults: list[str]) -> None:
        """Visitors share connections. With one pool, a page would wait behind the calls of other visitors."""
        self.number = number
        self.pages = pages
        self.calls = calls
        self.faults = faults
        self.cookies = {"_ga": f"GA1.{number}"}
        self.arrived = 0.0
        self.admitted = 0.0
        self.seat: int | None = None
        self.seen_sold: set[int] = set()

    def headers(self) -> dict[str, str]:
        return {"cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items())}

    async def request(self, line: str) -> Response:
        """Repeats a call that failed, such as one that ran on the killed node. Files never fail."""
        is_call = "/api/" in line
        while True:
            response = await (self.calls if is_call else self.pages).request(line, self.headers())
            if cookie := response.headers.get("set-cookie"):
                name, _, value = cookie.split(";")[0].partition("=")
                self.cookies[name] = value
            if response.status < 500 or not is_call:
                return response
            await asyncio.sleep(random.uniform(0.5, 1.5))

    async def enter(self) -> None:
        """Waits for its turn, and loads the page with its files."""
        address = f"GET /?fbclid={self.number}"
        page = await self.request(address)
        self.arrived = time.monotonic()
        while page.status == 429:
            await asyncio.sleep(page.json()["retry_after_s"])
            page = await self.request(address)
        self.admitted = time.monotonic()

        paths = re.findall(r'"(/static/[^"]+)"', page.body.decode())
        if page.status != 200 or len(paths) != 3:
            self.faults.append(f"the page: {page.status} {page.body[:200]!r}")
        for path in paths:
            if (status := (await self.request(f"GET {path}")).status) != 200:
                self.faults.append(f"{path}: {status}")

    async def buy(self, seat: int) -> None:
        response = await self.request(f"POST /api/seats/{seat}")
        if response.status == 200:
            self.seat = response.json()["seat"]
        elif response.status != 409:
            self.faults.append(f"a purchase: {response.status} {response.body[:200]!r}")

    async def load_seats(self) -> None:
        self.seen_sold.update((await self.request("GET /api/seats")).json()["sold"])

    async def watch(self) -> None:
        """Follows the sale until it is cancelled."""
        while True:
            try:
                await self.read_events()
            except CONNECTION_ERRORS:
                pass
            await asyncio.sleep(random.uniform(1, 5))

    async def read_events(self) -> None:
        connection = await self.calls.connect_any()
        try:
            response = await send(connection, "GET /api/live", self.headers() | {"accept": "text/event-stream"})
            if response.status != 200 or "x-onrush-refusal" in response.headers:
                return
            await self.load_seats()
            unread = b""
            async for part in read_body(connection.reader, response):
                *events, unread = (unread + part).split(b"\n\n")
                for event in events:
                    if re.search(rb"^event: ?reset$", event, re.MULTILINE):
                        await self.load_seats()
                    elif data := re.search(rb"^data: ?(.+)$", event, re.MULTILINE):
                        self.seen_sold.add(json.loads(data[1])["seat"])
        finally:
            connection.close()
