"""Tests the dashboard through Chromium, as a user would work with it.

Needs an empty cluster of one node with --process-isolation none, and the packages of browser.txt.
tests/checks/dashboard.sh provides both.
"""

import argparse
import hashlib
import io
import json
import random
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any, Literal

from axe_playwright_python.sync_playwright import Axe  # type: ignore[import-untyped]
from playwright.sync_api import Locator, Page, Route, expect, sync_playwright

PREBUILT = Path(__file__).resolve().parents[2] / "examples" / "prebuilt"
FUNCTIONS = "namespaces/default/functions"
MARKUP = "<img src=x onerror=alert(1)>"
MAX_BYTES = 60_000

# A function that answers with the status in its path, and logs the body of the request.
PROGRAM = f"""#!{sys.executable}
import http.server, os, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        status = int(self.path[1:] or 200)
        print(status, body.decode(), file=sys.stdout if status < 400 else sys.stderr, flush=True)
        self.send_response(status)
        self.send_header("location", "elsewhere")
        if "text/event-stream" in self.headers.get("accept", ""):
            self.send_header("grip-hold", "stream")
            self.send_header("grip-channel", "news")
        self.send_header("content-type", "text/html")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST

    def log_message(self, *args):
        pass

http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""

MANIFEST = """
app = "shop"
[function.web]
source = "hello.wasm"
environment = { RELEASE = "NUMBER" }
[[route]]
host = "shop.test"
path = "/cart/{*rest}"
function = "web"
[[trigger]]
name = "paid"
function = "web"
webhook = { secret = "hook-key", format = "github" }
[env.staging]
"""


@dataclass
class Api:
    """The REST API, to prepare what the page shows and to see what it has changed."""

    url: str
    token: str | None

    def open(self, method: str, path: str, body: bytes | None = None, **headers: str) -> HTTPResponse:
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if self.token:
            headers["authorization"] = f"Bearer {self.token}"
        request = urllib.request.Request(f"{self.url}/v1/{path}", body, headers, method=method)
        # The node of a test has a certificate of its own authority.
        response: HTTPResponse = urllib.request.urlopen(request, timeout=60, context=unverified_tls())
        return response

    def send(self, method: str, path: str, body: bytes | dict[str, Any] | None = None, **headers: str) -> Any:
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        with self.open(method, path, data, **headers) as response:
            text = response.read()
            return json.loads(text) if response.headers.get_content_type() == "application/json" else text

    def deploy_hello(self, name: str, **settings: Any) -> None:
        """Deploys the code that an earlier test has uploaded through the page."""
        code = (PREBUILT / "hello.wasm").read_bytes()
        digest = hashlib.sha256(code).hexdigest()
        self.send("PUT", f"{FUNCTIONS}/{name}", {"digest": digest, "size": len(code), **settings})

    def connect_to_gateway(self) -> HTTPConnection:
        address = self.send("GET", "cluster")["nodes"][0]["gateway"]
        return HTTPSConnection(address, context=unverified_tls()) if self.token else HTTPConnection(address)

    def call_orders(self, status: int, body: str) -> None:
        try:
            self.send("POST", f"{FUNCTIONS}/orders/invoke?path=/{status}", body.encode())
        except urllib.error.HTTPError as error:
            assert error.code == status, error.read()

    def dead_letter(self, body: str) -> str:
        return str(self.send("POST", "calls?function=orders&path=/422", body.encode())["id"])


def unverified_tls() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


@dataclass
class Dashboard:
    """The page in a browser."""

    page: Page
    api: Api
    onrush: str
    reader_token: str | None
    screenshots: Path | None
    # Fail the running test when it ends, so that one run shows all of them.
    faults: list[str]

    def go(self, route: str) -> None:
        """Opens a screen anew, and returns when the page has handled the change of its address."""
        self.page.evaluate(
            """hash => new Promise((done) => {
                history.replaceState(null, "", "#");
                addEventListener("hashchange", () => done(), { once: true });
                location.hash = hash;
            })""",
            f"#/{route}",
        )

    def field(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def press(self, name: str) -> None:
        self.page.get_by_role("button", name=name, exact=True).click()

    def confirm(self, typed: str | None = None) -> None:
        accept = self.page.get_by_role("dialog").get_by_role("button").last
        if typed:
            expect(accept).to_be_disabled()
            self.field(f"Type {typed} to confirm").fill(typed)
        accept.click()

    def choose_namespace(self, name: str) -> None:
        self.page.get_by_role("combobox", name="Namespace").select_option(name)

    def card(self, title: str) -> Locator:
        return self.page.locator("section").filter(has=self.page.get_by_role("heading", name=title, exact=True))

    def sign_in(self, token: str) -> None:
        self.field("Token").fill(token)
        self.press("Sign in")

    def shows(self, text: str | re.Pattern[str]) -> None:
        expect(self.page.get_by_role("main")).to_contain_text(text, use_inner_text=True)

    def check_accessibility(self, screen: str) -> None:
        for violation in Axe().run(self.page).response["violations"]:
            self.faults.append(f"{screen}: {violation['id']}: {violation['nodes'][0]['html']}")


TESTS: list[Callable[[Dashboard], None]] = []


def test(function: Callable[[Dashboard], None]) -> Callable[[Dashboard], None]:
    """Tests run in order, and build on what the earlier ones have deployed."""
    TESTS.append(function)
    return function


@test
def the_page_is_small(ui: Dashboard) -> None:
    ui.page.goto(f"{ui.api.url}/ui")
    expect(ui.page).to_have_url(f"{ui.api.url}/ui/")
    files = ui.page.evaluate(
        "performance.getEntries().filter((entry) => entry.name.includes('/ui/')).map((entry) => entry.toJSON())"
    )
    sizes = {file["name"]: file for file in files}.values()
    served = sum(file["encodedBodySize"] for file in sizes)
    print(f"  {len(sizes)} files, {served} bytes as served, {sum(file['decodedBodySize'] for file in sizes)} unpacked")
    assert 0 < served < MAX_BYTES


@test
def a_private_cluster_asks_for_a_token(ui: Dashboard) -> None:
    if not ui.api.token:
        return
    ui.shows("This cluster is private")
    ui.shows("onrush dashboard")
    ui.check_accessibility("sign-in")
    ui.sign_in("wrong")
    ui.shows("The token was refused")
    if ui.screenshots:
        ui.page.screenshot(path=ui.screenshots / "sign-in.png")
    ui.sign_in(ui.api.token)


@test
def an_empty_cluster_says_what_to_do(ui: Dashboard) -> None:
    expect(ui.page.get_by_role("heading", level=1)).to_have_text("All is well.")
    for route, advice in [("functions", "onrush up"), ("queues", "--async"), ("stores", "onrush kv set")]:
        ui.go(route)
        ui.shows(advice)
    ui.go("functions/absent")
    expect(ui.page.get_by_role("alert").filter(has_text="absent").first).to_be_visible()


@test
def a_dropped_file_is_deployed(ui: Dashboard) -> None:
    def drop(name: str, content: bytes) -> None:
        transfer = ui.page.evaluate_handle(
            """([name, hex]) => {
                const transfer = new DataTransfer();
                transfer.items.add(new File([Uint8Array.from(hex.match(/../g), (byte) => parseInt(byte, 16))], name));
                return transfer;
            }""",
            [name, content.hex()],
        )
        ui.page.get_by_text("Drop a file here").dispatch_event("drop", {"dataTransfer": transfer})
        ui.press("Deploy")

    ui.go("deploy")
    drop("Hello.wasm", b"text")
    ui.shows("is not JavaScript, a component or a zip")
    drop("Hello.wasm", (PREBUILT / "hello.wasm").read_bytes())
    ui.shows("hello is now at version 1")

    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        entry = zipfile.ZipInfo("bootstrap")
        entry.external_attr = 0o755 << 16
        archive.writestr(entry, PROGRAM)
    ui.go("deploy")
    ui.page.locator("input[type=file]").set_input_files(
        {"name": "orders.zip", "mimeType": "application/zip", "buffer": package.getvalue()}
    )
    ui.field("The program is an HTTP server on $PORT").check()
    ui.press("Deploy")
    ui.shows("orders is now at version 1")


@test
def digests_are_right_without_the_browsers_cryptography(ui: Dashboard) -> None:
    lengths = [0, 1, 55, 56, 63, 64, 65, 100_000]
    digests = ui.page.evaluate(
        """async (lengths) => {
            Object.defineProperty(crypto, "subtle", { value: undefined, configurable: true });
            const { sha256 } = await import(new URL("sha256.js", document.baseURI));
            const digests = lengths.map((length) => sha256(new Uint8Array(length).fill(200).buffer));
            delete crypto.subtle;
            return Promise.all(digests);
        }""",
        lengths,
    )
    assert digests == [hashlib.sha256(bytes([200]) * length).hexdigest() for length in lengths]


@test
def a_new_version_keeps_the_settings_and_can_be_rolled_back(ui: Dashboard) -> None:
    settings = {"timeout": "1s 500ms", "environment": {"A": "b"}, "retries": 1, "stores": ["photos"]}
    ui.api.deploy_hello("hello", **settings)
    second = ui.api.send("GET", f"{FUNCTIONS}/hello")
    ui.go("deploy/hello")
    ui.page.locator("input[type=file]").set_input_files(PREBUILT / "echo.wasm")
    ui.press("Deploy")
    ui.confirm()
    ui.shows("hello is now at version 3")
    assert settings.items() <= ui.api.send("GET", f"{FUNCTIONS}/hello").items()

    ui.press("Roll back to version 2")
    ui.check_accessibility("confirmation")
    ui.page.keyboard.press("Escape")
    expect(ui.page.get_by_role("button", name="Roll back to version 2")).to_be_focused()
    assert ui.api.send("GET", f"{FUNCTIONS}/hello")["version"] == 3
    ui.press("Roll back to version 2")
    ui.confirm()
    ui.shows("hello is now at version 4")
    fourth = ui.api.send("GET", f"{FUNCTIONS}/hello")
    assert fourth["digest"] == second["digest"] and settings.items() <= fourth.items()


@test
def aliases_are_set_and_rolled_back(ui: Dashboard) -> None:
    ui.field("Alias").fill("live")
    for target in ["3", "4"]:
        ui.field("Points to").fill(target)
        ui.press("Set alias")
        ui.shows(f"live points to {target}.")
    ui.press("Roll back alias live")
    ui.confirm()
    ui.shows("live points to 3.")


@test
def schedules_run_and_pause(ui: Dashboard) -> None:
    nightly = {"schedule": {"cron": "0 3 * * *", "timezone": "Europe/Berlin"}}
    ui.api.send("PUT", f"{FUNCTIONS}/hello/triggers", {"triggers": {"nightly": nightly}})
    ui.go("functions/hello")
    ui.press("Run now nightly")
    ui.shows("nightly has started the call")
    ui.press("Pause nightly")
    ui.press("Resume nightly")
    ui.shows("nightly runs again")


@test
def a_tried_call_shows_its_reply_as_text_and_its_phases(ui: Dashboard) -> None:
    ui.go("try/orders")
    ui.field("Body").fill(MARKUP)
    ui.press("Call")
    expect(ui.page.locator("pre").first).to_have_text(MARKUP)
    expect(ui.page.locator(".phases li")).to_have_count(5)
    # A function's 401 says nothing about the token, and its redirect must not be followed.
    for path, text in [("/401", re.compile(r"Status\s+401")), ("/307", re.compile("The reply is a redirect"))]:
        ui.field("Path").fill(path)
        ui.press("Call")
        ui.shows(text)
    ui.field("Function").fill("absent")
    ui.press("Call")
    ui.shows("not_found")


@test
def a_picture_is_shown_as_a_picture(ui: Dashboard) -> None:
    picture = ui.page.screenshot(clip={"x": 0, "y": 0, "width": 200, "height": 100})
    ui.api.send("PUT", "objects/photos/shots/corner.png", picture, content_type="image/png")
    ui.go("try/hello")
    ui.field("Version or alias").fill("live")
    ui.field("Or a file as the body").set_input_files({"name": "a.png", "mimeType": "image/png", "buffer": picture})
    ui.press("Call")
    expect(ui.page.get_by_role("img", name="reply")).to_have_js_property("naturalWidth", 200)


@test
def the_log_follows_filters_and_pauses(ui: Dashboard) -> None:
    lines = ui.page.locator(".log li")
    ui.go("logs/orders")
    ui.shows(MARKUP)
    ui.field("Search").fill("order ")
    ui.api.call_orders(200, "order 7 is paid")
    ui.api.call_orders(200, "something else")
    ui.api.call_orders(402, "order 8: the card was declined")
    expect(lines).to_have_count(2)
    ui.field("Errors only").check()
    expect(lines).to_have_text([re.compile("order 8")])
    ui.field("Pause").check()
    ui.api.call_orders(402, "order 9: the card has expired")
    ui.field("Pause").uncheck()
    expect(lines).to_have_text([re.compile("order 8"), re.compile("order 9")])
    # A tab that was hidden reconnects, and gets the last lines again.
    with ui.page.expect_response(re.compile("/logs")):
        ui.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    ui.api.call_orders(402, "order 10: the card is blocked")
    expect(lines).to_have_text([re.compile("order 8"), re.compile("order 9"), re.compile("order 10")])


@test
def a_search_finds_an_old_traceback_and_shows_it_in_order(ui: Dashboard) -> None:
    traceback = ["Traceback (most recent call last):", '  File "app.py", line 70', "KeyError: 'user'"]
    ui.api.call_orders(402, "\n".join(traceback + ["later"] * 600))
    ui.go("logs/orders")
    expect(ui.page.locator(".log li")).to_have_count(500)
    assert ui.page.locator(".log").evaluate("(log) => log.scrollHeight - log.scrollTop - log.clientHeight") < 2
    ui.field("Search").fill("KeyError")
    expect(ui.page.locator(".log li")).to_have_count(1)
    ui.page.locator(".log a").click()
    ui.shows("Log of orders around")
    expect(ui.page.locator(".log span")).to_contain_text(traceback)


@test
def an_earlier_period_of_a_log_has_every_line_once(ui: Dashboard) -> None:
    ui.api.call_orders(200, "\n".join(f"row {number}" for number in range(700)))
    ui.go("logs/orders")
    ui.shows("row 699")
    ui.field("With the text").fill("row ")
    ui.press("Show lines")
    ui.shows("the period has more")
    first = ui.page.locator(".log span").all_inner_texts()
    ui.page.get_by_role("link", name="Later lines").click()
    ui.shows("row 699")
    lines = first + ui.page.locator(".log span").all_inner_texts()
    assert [line.split()[-1] for line in lines] == [str(number) for number in range(700)]


@test
def usage_and_failed_calls_are_shown_for_a_function(ui: Dashboard) -> None:
    ui.api.call_orders(507, "full")
    ui.go("functions/orders")
    expect(ui.card("Slow and failed calls")).to_contain_text("POST /507 → 507")
    ui.page.get_by_role("main").get_by_role("link", name="Usage").click()
    ui.shows("Core-hours of the cluster")
    with ui.page.expect_download() as download:
        ui.press("Download CSV by function")
    [titles, row] = [line.split(",") for line in Path(download.value.path()).read_text().splitlines()]
    assert row[titles.index("function")] == "orders" and int(row[titles.index("failed")]) > 0, row
    ui.page.get_by_role("link", name="A year").click()
    expect(ui.card("By day")).to_contain_text("Day (UTC)")


@test
def dead_letters_are_redriven_and_purged(ui: Dashboard) -> None:
    calls = [ui.api.dead_letter(MARKUP) for _ in range(3)]
    for call in calls:
        wait_until_dead(ui.api, call)
    ui.go(f"calls/{calls[0]}")
    for title in ["Request", "Reply"]:
        expect(ui.card(title).locator("pre").first).to_have_text(MARKUP)
    expect(ui.card("Request")).to_contain_text("/422")
    expect(ui.card("Log")).to_contain_text(f"422 {MARKUP}")
    ui.go("logs")
    ui.shows(calls[0][-8:])
    ui.go("")
    ui.shows("3 asynchronous calls failed for good.")
    ui.go("queues/orders")
    ui.press("Pause calls of orders")
    ui.confirm()
    ui.shows("are paused")
    ui.press(f"Redrive (call {calls[0][-8:]})")
    ui.confirm()
    ui.shows("Redrove 1 dead letter.")
    ui.page.get_by_role("button", name="Cancel call").click()
    ui.confirm()
    ui.shows("is cancelled")
    ui.press("Resume calls of orders")
    ui.press("Purge all (2 dead letters of orders)")
    ui.confirm(typed="purge")
    ui.shows("No dead letters")
    assert ui.api.send("GET", "dead-letters")["calls"] == []


def wait_until_dead(api: Api, call: str) -> None:
    try:
        api.send("GET", f"calls/{call}/result?wait=30s")
    except urllib.error.HTTPError as error:
        assert error.headers["x-onrush-call-state"] == "dead"


@test
def known_code_is_deployed_under_another_name(ui: Dashboard) -> None:
    ui.go("deploy/spare")
    ui.page.locator("input[type=file]").set_input_files(PREBUILT / "hello.wasm")
    ui.press("Deploy")
    ui.shows("spare is now at version 1")


@test
def a_function_is_removed(ui: Dashboard) -> None:
    ui.go("functions/spare")
    ui.press("Remove spare")
    ui.confirm(typed="spare")
    ui.shows("spare is removed")


@test
def a_failed_run_is_in_the_headline_and_is_resumed(ui: Dashboard) -> None:
    steps = ["orders", {"signal": "paid", "timeout": "1s"}]
    ui.api.send("PUT", "namespaces/default/workflows/checkout", {"steps": steps})
    run = ui.api.send("POST", "namespaces/default/workflows/checkout/runs", b"{}")["id"]
    wait_until_dead(ui.api, run)
    ui.go("")
    expect(ui.page.get_by_role("heading", level=1)).to_have_text("1 run of checkout failed in the last 24 hours.")
    ui.go("workflows")
    ui.shows(re.compile(r"orders → signal paid\s+1 failed"))
    ui.page.get_by_role("link", name="checkout").click()
    ui.page.get_by_role("link", name=run[-8:]).click()
    ui.press(f"Resume run {run[-8:]}")
    ui.shows(f"The run {run[-8:]} is running")


@test
def a_run_shows_its_bodies_and_takes_a_signal(ui: Dashboard) -> None:
    ui.api.send("PUT", "namespaces/default/workflows/approval", {"steps": ["orders", {"signal": "approved"}, "orders"]})
    ui.go("runs/" + ui.api.send("POST", "namespaces/default/workflows/approval/runs", MARKUP.encode())["id"])
    expect(ui.card("Input of the run").locator("pre")).to_have_text(MARKUP)
    ui.press("Output of step 1")
    expect(ui.card("Output of step 1").locator("pre")).to_have_text(MARKUP)
    ui.shows(re.compile(r"1\. orders\s+finished\s+\S+\s+[\d.]+ m?s\s+1 attempt"))
    ui.field("Data").fill('{"by": "ada"}')
    ui.press("Send signal")
    expect(ui.card("Output of the run").locator("pre")).to_have_text('{"by": "ada"}')
    expect(ui.card("Signal")).to_be_hidden()


@test
def a_step_shows_its_failed_attempts(ui: Dashboard) -> None:
    ui.api.send("PUT", "namespaces/default/workflows/refund", {"steps": ["orders/503"]})
    run = ui.api.send("POST", "namespaces/default/workflows/refund/runs", b"the bank is closed")["id"]
    ui.go(f"runs/{run}")
    expect(ui.card("Steps")).to_contain_text(re.compile("retrying.*status 503"))
    ui.page.get_by_role("link", name="1 attempt").click()
    expect(ui.card("Log")).to_contain_text("503 the bank is closed")
    ui.card("Request").get_by_role("link", name=run[-8:]).click()
    ui.press(f"Cancel run {run[-8:]}")
    ui.confirm()
    ui.shows("is cancelled")


@test
def an_application_has_addresses_and_releases(ui: Dashboard) -> None:
    with tempfile.TemporaryDirectory() as folder:

        def run(*command: str, text: str = "") -> str:
            done = subprocess.run(command, cwd=folder, input=text, text=True, check=False, capture_output=True)
            assert done.returncode == 0, done.stderr
            return done.stdout

        shutil.copy(PREBUILT / "hello.wasm", folder)
        run("git", "init", "--quiet")
        run("git", "-c", "user.name=a", "-c", "user.email=a@shop.test", "commit", "--allow-empty", "--message", "shop")
        commit = run("git", "rev-parse", "--short=12", "HEAD").strip()
        run(ui.onrush, "secret", "set", "hook-key", "-", "--namespace", "staging", text="key")
        for number in "12":
            Path(folder, "onrush.toml").write_text(MANIFEST.replace("NUMBER", number))
            run(ui.onrush, "up", "--env", "staging")
    ui.go("functions/web.staging")
    for address in [r"shop\.test:\d+/cart/", r"shop\.test:\d+/webhook/paid\.staging", r":\d+/function/web\.staging"]:
        expect(ui.card("Addresses")).to_contain_text(re.compile(address))
    expect(ui.card("Versions")).to_contain_text(commit)
    ui.go("apps")
    ui.press("Roll back shop.staging to release 1")
    ui.confirm()
    ui.shows("restores 1")
    assert ui.api.send("GET", "namespaces/staging/functions/web")["environment"] == {"RELEASE": "1"}


@test
def the_namespace_applies_to_every_screen_and_survives_a_reload(ui: Dashboard) -> None:
    ui.go("functions/orders")
    ui.choose_namespace("staging")
    ui.shows("web.staging")
    ui.page.reload()
    for route in ["functions", "logs", "queues", "workflows", "stores"]:
        ui.go(route)
        expect(ui.page.locator("[aria-busy]")).to_have_count(0)
        expect(ui.page.get_by_role("main")).not_to_contain_text(re.compile("orders|photos"))
    ui.go("try/web")
    ui.press("Call")
    ui.shows(re.compile(r"Status\s+200"))
    ui.go("")
    expect(ui.page.get_by_role("heading", level=1)).to_have_text("All is well.")
    ui.choose_namespace("")
    ui.shows(re.compile(r"calls? of orders failed in the last 24 hours"))
    expect(ui.page.locator(".bars .bad").first).to_be_visible()


@test
def requests_are_shown_by_route_status_and_cache_result(ui: Dashboard) -> None:
    ui.api.deploy_hello("front", idempotent=True)
    public = {"use": "public"}
    routes: dict[str, tuple[str, list[dict[str, str]]]] = {
        "cached": ("front", [public, {"use": "cache", "ttl": "10m"}]),
        "queue": ("front", [public, {"use": "waiting-room", "new-users": "60/m", "opens": "2099-01-01T00:00:00Z"}]),
        "503": ("orders", [public]),
    }
    for name, (function, filters) in routes.items():
        route = {"path": f"/{name}", "function": function, "filters": filters}
        ui.api.send("PUT", f"namespaces/default/routes/{name}", route)
    ui.go("routes")
    expect(ui.card("Requests")).to_contain_text("No requests.")

    client = ui.api.connect_to_gateway()
    cookie = {"cookie": "visitor=1"}
    referrer = {"referer": "https://news.example/hidden"}
    for path, headers, count in [
        ("/cached", referrer, 7),
        ("/cached", cookie, 3),
        ("/queue?hidden", {}, 4),
        ("/503", {}, 2),
    ]:
        for _ in range(count):
            client.request("GET", path, headers=headers)
            client.getresponse().read()
    client.close()

    for period, bars in [("Last 5 minutes", 300), ("Last hour", 60)]:
        ui.page.get_by_role("link", name=period).click()
        expect(ui.page.locator(".bars > div")).to_have_count(bars)
        # The route, all requests, 2xx, 4xx, 5xx and the hit rate.
        cells = "cached,10,10,0,0,60 %,queue,4,0,4,0,-,503,2,0,0,2,-".replace("-", "\N{EN DASH}").split(",")
        expect(ui.card("Requests").get_by_role("cell")).to_have_text(cells)
    ui.shows(re.compile(r"Hit rate\s+60 %(?:.|\n)*The request has cookies.*\s+3\s+30 %"))
    frequent = ui.card("Most frequent")
    for row in ["/cached cached 10", "news.example cached 7", "127.0.0.1 queue 4", "503 GET /503 503 2"]:
        expect(frequent.get_by_role("row", name=row, exact=True)).to_be_visible()
    expect(frequent).not_to_contain_text("hidden")

    ui.card("Requests").get_by_role("link", name="queue", exact=True).click()
    expect(ui.card("Requests of queue").locator(".bars .warn").first).to_be_visible()
    expect(ui.card("Requests of queue").locator(".bars i:not(.warn)")).to_have_count(0)
    ui.choose_namespace("staging")
    expect(ui.card("Requests")).to_contain_text("No requests.")
    ui.choose_namespace("")


@test
def a_cached_response_is_purged(ui: Dashboard) -> None:
    def is_hit() -> bool:
        client = ui.api.connect_to_gateway()
        client.request("GET", "/purged")
        status = client.getresponse().headers["cache-status"]
        client.close()
        return "hit" in status

    ui.api.deploy_hello("poster", idempotent=True)
    route = {"path": "/purged", "function": "poster", "filters": [{"use": "public"}, {"use": "cache", "ttl": "10m"}]}
    ui.api.send("PUT", "namespaces/default/routes/purged", route)
    ui.go("routes")
    assert [is_hit(), is_hit()] == [False, True]

    ui.field("Value").fill("/purged")
    ui.press("Purge")
    expect(ui.page.locator("#notice")).to_contain_text("Purged on all nodes.")
    assert not is_hit()
    ui.api.send("DELETE", f"{FUNCTIONS}/poster?with_routes=true")


@test
def held_connections_are_shown_by_function(ui: Dashboard) -> None:
    orders = ui.api.send("GET", f"{FUNCTIONS}/orders")
    code = {name: orders[name] for name in ["digest", "size", "runtime", "http"]}
    ui.api.send("PUT", f"{FUNCTIONS}/ticker", {**code, "channels": ["news"]})
    client = ui.api.connect_to_gateway()
    headers = {"authorization": f"Bearer {ui.api.token}", "accept": "text/event-stream"}
    client.request("GET", "/function/ticker/200", headers=headers)
    with client.getresponse() as events:
        assert events.status == 200
        for route in ["", "functions/ticker"]:
            ui.go(route)
            expect(ui.card("Channels").get_by_role("cell")).to_have_text(["ticker", "1"])
        client.close()
    expect(ui.card("Channels")).to_be_hidden()


@test
def a_script_that_computes_is_pointed_to_v8(ui: Dashboard) -> None:
    with tempfile.TemporaryDirectory() as folder:
        script = Path(folder, "sums.js")
        script.write_text("export default () => { let n = 0; while (n < 5e6) n++; return new Response(n) }")
        subprocess.run([ui.onrush, "deploy", str(script)], check=True, capture_output=True, cwd=folder)
    ui.go("functions/sums")
    expect(ui.card("Settings")).to_contain_text("snapshot")
    advice = ui.page.get_by_text("spends its time computing")
    expect(advice).to_be_hidden()
    deadline = time.monotonic() + 30
    while not advice.is_visible():
        assert time.monotonic() < deadline
        ui.api.send("POST", f"{FUNCTIONS}/sums/invoke", b"")
    ui.api.send("DELETE", f"{FUNCTIONS}/sums")


@test
def certificates_in_trouble_are_in_the_headline(ui: Dashboard) -> None:
    cluster = ui.api.send("GET", "cluster")
    cluster["certificates"] = [
        {"host": "shop.test", "state": "failing", "error": MARKUP},
        {"host": "soon.test", "state": "valid", "expires_ms": (time.time() + 86_400) * 1000},
        {"host": "fine.test", "state": "valid", "expires_ms": (time.time() + 60 * 86_400) * 1000},
    ]

    def respond(route: Route) -> None:
        route.fulfill(json=cluster)

    ui.page.route("**/v1/cluster", respond)
    ui.go("")
    ui.shows("The certificate of shop.test cannot be issued.")
    ui.shows("The certificate of soon.test expires on")
    expect(ui.page.get_by_role("main")).not_to_contain_text("fine.test")
    ui.go("routes")
    expect(ui.card("Certificates").locator(".badge")).to_have_text(["failing", "expiring", "valid"])
    ui.shows(MARKUP)
    ui.page.unroute("**/v1/cluster")


@test
def the_tunnel_needs_no_token(ui: Dashboard) -> None:
    command = [ui.onrush, "dashboard", "--no-open", "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as tunnel:
        try:
            assert tunnel.stdout and ui.page.context.browser
            with ui.page.context.browser.new_page() as page:
                page.goto(json.loads(tunnel.stdout.readline())["url"] + "?namespace=staging#/functions/web")
                page.get_by_label("Alias", exact=True).fill("live")
                page.get_by_label("Points to").fill("1")
                page.get_by_role("button", name="Set alias").click()
                expect(page.get_by_role("main")).to_contain_text("live points to 1.")
                expect(page.get_by_role("button", name="Sign out")).to_be_hidden()
        finally:
            tunnel.terminate()


@test
def keys_with_any_name_are_set_viewed_and_deleted(ui: Dashboard) -> None:
    key = f"../a b/?#%{MARKUP}"
    ui.go("stores")
    ui.shows(re.compile(r"photos\s+none\s+1 \("))
    ui.go("stores/photos")
    ui.field("Key").fill(key)
    ui.field("Value").fill("first")
    ui.press("Set")
    ui.shows("is stored")
    assert [entry["key"] for entry in ui.api.send("GET", "keys/photos")["keys"]] == [key]
    ui.field("Value").fill("second")
    ui.press("Set")
    ui.confirm()
    ui.shows("is stored")
    ui.press(f"View {key}")
    expect(ui.page.locator("pre")).to_have_text("second")
    ui.press(f"Delete {key}")
    ui.confirm()
    ui.shows("No keys yet")
    ui.field("File").set_input_files({"name": "notes.txt", "mimeType": "text/plain", "buffer": b"notes"})
    ui.press("Upload")
    ui.press("View notes.txt")
    expect(ui.page.locator("pre")).to_have_text("notes")


@test
def a_node_is_cordoned_by_keyboard_and_the_audit_log_has_it(ui: Dashboard) -> None:
    ui.page.get_by_role("link", name="Nodes", exact=True).press("Enter")
    expect(ui.page.get_by_role("heading", name="Nodes", level=1)).to_be_focused()
    expect(ui.page.get_by_role("button", name="Cordon")).to_be_visible()
    ui.shows("this node is the only voter")
    expect(ui.page.get_by_role("cell", name="catalog", exact=True)).to_be_visible()
    for key in ["Tab", "Tab", "Enter", "Tab", "Enter"]:
        ui.page.keyboard.press(key)
    ui.page.get_by_role("button", name="Uncordon").press("Enter")
    ui.shows("is uncordoned")
    assert b"/uncordon" in ui.api.send("GET", "audit?tail=10")


@test
def the_overview_names_a_failing_function(ui: Dashboard) -> None:
    ui.go("")
    ui.api.call_orders(500, "the database does not answer")
    ui.shows(re.compile(r"Calls of orders have been failing since (at least )?\d\d:\d\d:\d\d"))


@test
def a_lost_node_is_reported_until_it_is_back(ui: Dashboard) -> None:
    ui.page.route("**/v1/**", lambda route: route.abort())
    ui.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    ui.shows("This node has not answered since")
    expect(ui.page.get_by_role("heading", level=1)).to_have_text("The state of the cluster is not known.")
    ui.page.unroute("**/v1/**")
    expect(ui.page.get_by_text("This node has not answered")).to_be_hidden()


@test
def a_token_without_the_permission_is_told_which_it_lacks(ui: Dashboard) -> None:
    if not (ui.reader_token and ui.api.token):
        return
    ui.go("functions/hello")
    ui.press("Sign out")
    ui.sign_in(ui.reader_token)
    ui.press("Roll back to version 3")
    ui.confirm()
    ui.shows("Not allowed: the token does not allow default:deploy")
    ui.go("logs/hello")
    ui.shows("Not allowed: the token does not allow default:logs")
    ui.press("Sign out")
    ui.field("Stay signed in").check()
    ui.sign_in(ui.api.token)
    assert ui.page.evaluate("Object.values(localStorage)") == [ui.api.token]


@test
def every_screen_is_accessible_and_fits(ui: Dashboard) -> None:
    letter = ui.api.dead_letter("order 11: the address is missing")
    wait_until_dead(ui.api, letter)
    ui.api.send("POST", "calls?function=hello", b"", x_onrush_delay="1h")
    ui.api.send("PUT", "keys/photos/count", b"2")
    run = ui.api.send("GET", "namespaces/default/workflows/checkout/runs")["runs"][0]["id"]
    routes = ["", "functions", "functions/hello", "logs/orders", f"calls/{letter}", "queues", "workflows/checkout"]
    routes += [f"runs/{run}", "stores", "stores/photos", "nodes", "try/hello", "deploy", "apps", "routes", "usage"]
    looks: list[tuple[Literal["light", "dark"], int]] = [("light", 1280), ("dark", 390)]
    if ui.screenshots:
        looks += [("dark", 1280), ("light", 390)]
    for number, route in enumerate(routes):
        screen = f"{number:02}-{route.split('/')[0] or 'overview'}"
        ui.go(route)
        if route.startswith("try"):
            ui.press("Call")
            ui.shows("to the first byte")
        if route.startswith("logs"):
            ui.shows("order 11")
        expect(ui.page.locator("[aria-busy]")).to_have_count(0)
        for scheme, width in looks:
            ui.page.emulate_media(color_scheme=scheme)
            ui.page.set_viewport_size({"width": width, "height": 800})
            if ui.screenshots:
                ui.page.screenshot(path=ui.screenshots / f"{screen}-{scheme}-{width}.png", full_page=True)
            if ui.page.evaluate("document.documentElement.scrollWidth") > width:
                ui.faults.append(f"{screen} is wider than {width}")
            ui.check_accessibility(f"{screen}, {scheme}, {width}")


def measure_updates(ui: Dashboard) -> None:
    """Prints the time for each document of the stream while all numbers change. It depends on the machine."""
    names = [f"busy-{number}" for number in range(20)]
    for name in names:
        ui.api.deploy_hello(name)
    ui.page.set_viewport_size({"width": 1280, "height": 800})
    ui.page.reload()
    session = ui.page.context.new_cdp_session(ui.page)
    session.send("Performance.enable", {"timeDomain": "threadTicks"})

    def spent() -> dict[str, float]:
        return {metric["name"]: metric["value"] for metric in session.send("Performance.getMetrics")["metrics"]}

    # One connection: a handshake for each call would take the processor from the browser.
    url = urllib.parse.urlsplit(ui.api.url)
    is_tls = url.scheme == "https"
    caller = HTTPSConnection(url.netloc, context=unverified_tls()) if is_tls else HTTPConnection(url.netloc)
    headers = {"authorization": f"Bearer {ui.api.token}"} if ui.api.token else {}

    def call_during(updates: int) -> None:
        with ui.api.open("GET", "stats?follow") as stream:
            stream.readline()
            for _ in range(updates):
                for name in random.choices(names, k=random.randint(10, 40)):
                    caller.request("POST", f"{url.path}/v1/{FUNCTIONS}/{name}/invoke", headers=headers)
                    caller.getresponse().read()
                stream.readline()

    call_during(60)  # fills the charts
    for route in ["", "functions", "functions/busy-0", "nodes"]:
        ui.go(route)
        call_during(3)
        before = spent()
        call_during(20)
        after = spent()
        seconds = after["Timestamp"] - before["Timestamp"]
        thread, process = (1000 * (after[name] - before[name]) / seconds for name in ["TaskDuration", "ProcessTime"])
        print(f"  #/{route}: {thread:.1f} ms per update on the main thread, {process:.1f} ms in the tab's process")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="of the API, such as http://127.0.0.1:7070")
    parser.add_argument("--onrush", required=True, help="the binary; ONRUSH_API and ONRUSH_TOKEN name the cluster")
    parser.add_argument("--token", help="with *:admin, for a private cluster")
    parser.add_argument("--reader-token", help="with *:read only, to test refusals")
    parser.add_argument("--screenshots", type=Path, help="a directory for pictures of all screens")
    parser.add_argument("--measure", action="store_true", help="also measure the processor time; takes three minutes")
    args = parser.parse_args()
    api = Api(args.url.rstrip("/"), args.token)
    expect.set_options(timeout=30_000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(ignore_https_errors=True, viewport={"width": 1280, "height": 800})
        faults: list[str] = []
        page.on("pageerror", lambda error: faults.append(str(error)))
        # Refused requests are expected. Other errors include violations of the Content-Security-Policy.
        page.on("console", lambda line: faults.append(line.text) if is_fault(line.type, line.text) else None)
        page.on("request", lambda sent: None if sent.url.startswith((api.url, "blob:")) else faults.append(sent.url))
        ui = Dashboard(page, api, args.onrush, args.reader_token, args.screenshots, faults)
        for run in TESTS + ([measure_updates] if args.measure else []):
            started = time.monotonic()
            try:
                run(ui)
                assert not faults
            except Exception:
                print(f"FAILED {run.__name__}", *faults, "The page says:", page.inner_text("main"), sep="\n")
                raise
            print(f"ok {run.__name__} ({time.monotonic() - started:.1f} s)", flush=True)
        browser.close()


def is_fault(kind: str, text: str) -> bool:
    return kind == "error" and not text.startswith("Failed to load resource")


if __name__ == "__main__":
    main()
