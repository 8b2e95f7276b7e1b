"""Runs examples/poster on three nodes: an author in Chromium, then a crowd, then the deletion."""

import argparse
import collections
import http.client
import json
import re
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe  # type: ignore[import-untyped]
from playwright.sync_api import Page, ViewportSize, expect, sync_playwright

sys.path.append(str(Path(__file__).resolve().parents[1] / "bench" / "bursts"))
from cluster import ROOT, Node, cluster

EXAMPLE = ROOT / "examples/poster"
SCREENS: dict[str, ViewportSize] = {"desktop": {"width": 1280, "height": 800}, "phone": {"width": 390, "height": 844}}
HOST = "poster.example.com"
CONNECTIONS = 60
SECRET = b"where it was taken"


@dataclass
class Response:
    status: int
    type: str
    body: bytes


class Client:
    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection(node.address("gateway"), timeout=120)

    def send(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Response:
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        self.connection.request(method, path, body, {"host": HOST} | named)
        response = self.connection.getresponse()
        return Response(response.status, response.getheader("content-type", ""), response.read())

    def expect(self, status: int, method: str, path: str, body: bytes | None = None, **headers: str) -> Response:
        response = self.send(method, path, body, **headers)
        assert response.status == status, (method, path, response.status, response.body[:300])
        return response


def check_screens(page: Page, name: str, screenshots: Path | None) -> None:
    for (screen, size), scheme in zip(SCREENS.items(), ("light", "dark"), strict=True):
        page.set_viewport_size(size)
        page.emulate_media(color_scheme=scheme)
        # Another width selects another source of `srcset` with the next frame, which would cancel `image.decode()`.
        page.evaluate("new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))")
        page.wait_for_function("[...document.images].every((image) => image.complete)")
        broken = page.evaluate("[...document.images].filter((it) => !it.naturalWidth).map((it) => it.currentSrc)")
        assert not broken, (name, screen, broken)
        violations = [violation["id"] for violation in Axe().run(page).response["violations"]]
        assert not violations, (name, screen, violations)
        assert page.evaluate("document.documentElement.scrollWidth") <= size["width"], "it scrolls sideways"
        if screenshots:
            page.screenshot(path=screenshots / f"poster-{name}-{screen}.png", full_page=True)


def use_in_browser(node: Node, screenshots: Path | None) -> None:
    title = 'Midsummer <b>"&</b> Сонце'
    expect.set_options(timeout=120_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        author, visitor = browser.new_page(), browser.new_page()
        author.set_default_timeout(120_000)
        author.goto(node.url("/"))
        check_screens(author, "form", screenshots)
        author.get_by_label("Title").fill(title)
        author.get_by_label("Photo").set_input_files(ROOT / "examples/image-service/samples/plain.heic")
        author.get_by_role("button", name="Publish").click()
        expect(author.get_by_role("status")).to_contain_text("HEIC")

        author.get_by_label("Photo").set_input_files(EXAMPLE / "sample.jpg")
        author.get_by_role("button", name="Publish").click()
        expect(author.get_by_role("heading", level=1)).to_have_text(title)
        author.get_by_alt_text("The poster with").scroll_into_view_if_needed()
        author.wait_for_load_state()
        check_screens(author, "page", screenshots)
        assert author.get_by_alt_text("The preview").evaluate("image => image.naturalWidth") == 1200

        visitor.set_viewport_size(SCREENS["phone"])
        visitor.goto(author.url)
        assert "width=400," in visitor.get_by_alt_text("The photo").evaluate("image => image.currentSrc")
        expect(visitor.get_by_role("button", name="Delete")).to_be_hidden()

        author.on("dialog", lambda dialog: dialog.accept())
        author.get_by_role("button", name="Delete").click()
        expect(author.get_by_role("heading", level=1)).to_have_text("This poster is gone")
        check_screens(author, "gone", screenshots)


def check_draw(node: Node) -> None:
    """A visitor keeps the first result. With a chance of a fifth, new draws would agree in 3 % of the runs."""
    client = Client(node)
    for visitor in range(4):
        cookie = f"visitor={visitor:036x}"
        pages = [client.expect(200, "GET", f"/p/{publish(client, cookie=cookie)[0]}").body for _ in range(4)]
        assert len({b"has won a prize" in page for page in pages}) == 1


def publish(client: Client, **headers: str) -> tuple[str, str]:
    """Returns the id and the key of a poster whose photo the cluster has never seen."""
    sample = (EXAMPLE / "sample.jpg").read_bytes()
    # A coarser first step of its quantisation changes the pixels.
    step = sample.index(b"\xff\xdb") + 5
    photo = bytearray(sample)
    photo[step] += 1
    photo[2:2] = b"\xff\xfe" + (len(SECRET) + 2).to_bytes(2) + SECRET

    upload = json.loads(client.expect(200, "POST", "/api/uploads").body)
    client.expect(200, "PUT", upload["url"], bytes(photo))
    assert 400 <= client.send("PUT", upload["url"], b"another photo").status < 500, "the upload URL worked twice"
    client.connection.close()
    path = f"/api/posters/{upload['id']}"
    client.expect(403, "PUT", path, b"Not mine", x_poster_key="other")
    client.expect(201, "PUT", path, b"Midsummer in the meadow", x_poster_key=upload["key"], **headers)
    return upload["id"], upload["key"]


def visit(client: Client, number: int, page: str) -> list[tuple[str, str]]:
    """Every fifth visitor is a crawler. Returns the paths that it got, each with what it accepted."""
    if number % 5 == 0:
        html = client.expect(206, "GET", page, range="bytes=0-524287").body.decode()
        [card] = re.findall(f'"og:image" content="http://{HOST}([^"]+)"', html)
        first = client.send("GET", card, range="bytes=0-524287")
        assert first.status in (200, 206) and first.type == "image/jpeg", (first.status, first.body[:300])
        assert 10_000 < len(first.body) < 300_000
        return [(page, "*/*"), (card, "*/*")]

    cookie = f"_ga={number}"
    html = client.expect(200, "GET", f"{page}?fbclid={number}", cookie=cookie).body.decode()
    sources = re.findall(r"(/cdn-cgi/image/\S+) \d+w", html)
    source, accepted = sources[number % len(sources)], "image/webp" if number % 7 else "*/*"
    picture = client.expect(200, "GET", source, cookie=cookie, accept=accepted)
    assert picture.type == ("image/jpeg" if accepted == "*/*" else accepted)
    return [(source, accepted)]


def count_decodes(nodes: list[Node]) -> collections.Counter[str]:
    counts: collections.Counter[str] = collections.Counter()
    for node in nodes:
        connection = http.client.HTTPConnection(node.address("api"))
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
        for source, count in re.findall(r'onrush_pictures_decodes_total\{.*source="(\w+)".*\} (\d+)', metrics):
            counts[source] += int(count)
    return counts


def send_crowd(nodes: list[Node], visitors: int) -> None:
    poster, key = publish(Client(nodes[0]))
    before, started = count_decodes(nodes), time.monotonic()

    def use_connection(first: int) -> set[tuple[str, str]]:
        client = Client(nodes[first % len(nodes)])
        return {it for number in range(first, visitors, CONNECTIONS) for it in visit(client, number, f"/p/{poster}")}

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        seen = set().union(*pool.map(use_connection, range(CONNECTIONS)))
    decodes = count_decodes(nodes) - before
    print(f"{visitors} visitors got {len(seen)} different responses in {time.monotonic() - started:.1f} s: {decodes}")
    # For the first width, for all later ones, and within the card.
    assert decodes["original"] <= 3 and decodes["svg"] == 1, decodes

    photo = f"/p/{poster}/photo.jpg"
    assert SECRET not in Client(nodes[0]).expect(200, "GET", photo).body
    Client(nodes[1]).expect(403, "DELETE", f"/api/posters/{poster}")
    Client(nodes[1]).expect(204, "DELETE", f"/api/posters/{poster}", x_poster_key=key)
    for client in map(Client, nodes):
        for path, accepted in seen | {(photo, "*/*")}:
            client.expect(404, "GET", path, accept=accepted)
            client.expect(404, "GET", path, accept=accepted, range="bytes=0-99")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("onrush", type=Path)
    parser.add_argument("--visitors", type=int, default=300)
    parser.add_argument("--screenshots", type=Path, help="a directory for pictures of the pages")
    arguments = parser.parse_args()
    with cluster(arguments.onrush, 3, core=None) as nodes:
        nodes[0].run("up", "-f", str(EXAMPLE))
        use_in_browser(nodes[0], arguments.screenshots)
        send_crowd(nodes, arguments.visitors)
        check_draw(nodes[1])


if __name__ == "__main__":
    main()
