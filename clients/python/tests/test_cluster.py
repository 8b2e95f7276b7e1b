"""The client against a private cluster, which tests/checks/python-client.sh starts and names in the environment."""

import hashlib
import io
import os
import ssl
import sys
import unittest
import urllib.request
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import onrush_client as onrush

ECHO = Path(__file__).parents[3] / "examples/prebuilt/echo.wasm"
SPECIAL_KEYS = ["a b+c", "a/b", "a//b/", "/a", "a%2Fb", "100%", "a?b=c&d#e", ".", "..", "../a", "grüße/猫🐈", '"\\']

# Prints the path, and answers with the status that it names, in a body that looks like an error of the API.
PROGRAM = f"""#!{sys.executable}
import http.server, os

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print("got", self.path, flush=True)
        if self.path == "/crash":
            os._exit(1)
        self.send_response(int(self.path[1:]))
        self.end_headers()
        self.wfile.write(b'{{"code": "not_found", "message": "of the function"}}')

http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""

client = onrush.Client.from_env(timeout=15)


def setUpModule() -> None:
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        entry = zipfile.ZipInfo("bootstrap")
        entry.external_attr = 0o100755 << 16
        archive.writestr(entry, PROGRAM)
    for name in ("status", "crash"):
        client.deploy(name, package.getvalue(), runtime="process", http=True, retries=0)
    client.deploy("echo", ECHO)


def tearDownModule() -> None:
    client.close()


def connect(token: str | None, namespace: str = "default") -> onrush.Client:
    return onrush.Client(os.environ["ONRUSH_API"], token=token, ca=os.environ["ONRUSH_CA"], namespace=namespace)


class Functions(unittest.TestCase):
    def test_a_function_is_deployed_listed_and_removed_in_its_namespace(self) -> None:
        with connect(os.environ["ONRUSH_TOKEN"], "shop") as shop:
            first = shop.deploy("cart", ECHO, timeout="5s", environment={"A": "ü"})
            self.assertEqual((first.changed, first.not_ready), (True, {}))
            settings = first.function.settings
            self.assertEqual((settings["timeout"], settings["environment"]), ("5s", {"A": "ü"}))
            self.assertFalse(shop.deploy("cart", ECHO, timeout="5s", environment={"A": "ü"}).changed)
            self.assertEqual(shop.functions(), [client.describe("cart.shop")])
            self.assertNotIn("cart", [function.name for function in client.functions()])
            self.assertIn("cart", [function.name for function in client.functions(all_namespaces=True)])

            revision = first.function.changed_revision
            self.assertEqual(shop.deploy("cart", ECHO, expected_revision=revision).function.version, 2)
            self.assertRaises(onrush.Conflict, shop.deploy, "cart", ECHO, reuse=2, expected_revision=revision)
            self.assertEqual(client.invoke("cart.shop@2", "a").text, "a")
            self.assertEqual(shop.result(shop.invoke_async("cart@2", "b"), wait=10).text, "b")
            self.assertRaises(onrush.NotFound, shop.invoke, "cart@9")
            shop.remove("cart", with_routes=True)
            self.assertRaises(onrush.NotFound, shop.describe, "cart")

    def test_invalid_code_is_refused(self) -> None:
        self.assertRaises(onrush.BadRequest, client.deploy, "broken", b"not a component")

    def test_a_name_cannot_address_another_resource(self) -> None:
        for name in ["echo/logs", "echo?fresh=true", "echo#", "ech%6F", "e cho", "échо", "echo@1", "echo.default/x"]:
            with self.subTest(name):
                self.assertRaises(onrush.BadRequest, client.describe, name)
        for name in ["", "echo.", "..", "echo@"]:
            with self.subTest(name):
                self.assertRaises(ValueError, client.invoke, name)

    def test_logs_are_followed_and_read_again(self) -> None:
        client.invoke("status", path="/201")
        with closing(client.logs("status", follow=True)) as lines:
            next(line for line in lines if line.text == "got /201")
            client.invoke("status", path="/203")
            self.assertEqual(next(line for line in lines if line.text == "got /203").stream, "stdout")
        self.assertIn("got /203", [line.text for line in client.logs("status")])
        self.assertEqual(len(list(client.logs("status", tail=1))), 1)
        self.assertRaises(onrush.NotFound, list, client.logs("missing"))


class Calls(unittest.TestCase):
    def test_the_function_gets_method_path_headers_and_body(self) -> None:
        body, path = bytes(range(256)), "/a%20b/c?d=e+f&g=%26"
        reply = client.invoke("echo", body, method="PUT", path=path, headers={"content-type": "image/png"})
        self.assertEqual((reply.status, reply.body, reply.headers["Content-Type"]), (200, body, "image/png"))
        self.assertEqual((reply.headers["x-echo-method"], reply.headers["x-echo-path"]), ("PUT", path))
        self.assertTrue(reply.invocation)

    def test_any_status_of_the_function_is_a_reply(self) -> None:
        for status in (202, 302, 404, 500):
            with self.subTest(status):
                later = client.invoke_async("status", path=f"/{status}")
                for reply in (client.invoke("status", path=f"/{status}"), client.result(later, wait=10)):
                    self.assertEqual((reply.status, reply.ok), (status, status < 400))
                    self.assertEqual(reply.json()["message"], "of the function")

    def test_a_crash_is_an_error_with_its_origin(self) -> None:
        with self.assertRaises(onrush.FunctionFailed) as caught:
            client.invoke("crash", path="/crash")
        self.assertEqual((caught.exception.status, caught.exception.origin), (502, "function"))
        self.assertTrue(caught.exception.invocation)

    def test_a_body_that_is_refused_early_is_too_large(self) -> None:
        self.assertRaises(onrush.TooLarge, client.invoke, "echo", bytes(20 << 20))
        self.assertEqual(client.invoke("echo", "next").text, "next")

    def test_threads_share_a_client(self) -> None:
        bodies = [str(number) for number in range(32)]
        with ThreadPoolExecutor(4) as threads:
            self.assertEqual(list(threads.map(lambda body: client.invoke("echo", body).text, bodies)), bodies)

    def test_an_idempotency_key_names_one_call(self) -> None:
        call = client.invoke_async("echo", "once", idempotency_key="order 7", order_key="orders")
        self.assertEqual(client.invoke_async("echo", "once", idempotency_key="order 7", order_key="orders"), call)
        self.assertRaises(onrush.Conflict, client.invoke_async, "echo", "other", idempotency_key="order 7")
        self.assertEqual(client.result(call).text, "once")
        self.assertEqual((client.status(call).state, client.status(call).attempts), ("finished", 1))

    def test_a_delayed_call_is_pending_until_it_is_cancelled(self) -> None:
        call = client.invoke_async("echo", delay=timedelta(hours=1))
        with self.assertRaises(onrush.CallPending) as caught:
            client.result(call, wait=0)
        self.assertEqual((caught.exception.id, caught.exception.state), (call, "waiting"))
        self.assertEqual(client.cancel(call).state, "cancelled")
        self.assertRaises(onrush.Conflict, client.result, call)


class Workflows(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        client.deploy("echo.orders", ECHO)
        # The client has no method that sets a workflow.
        for path, steps in [
            ("orders/workflows/order", '[{"signal": "paid"}, "echo"]'),
            ("default/workflows/broken", '["status/500"]'),
        ]:
            document, headers = f'{{"steps": {steps}}}'.encode(), {"content-type": "application/json"}
            client._transport.request("PUT", f"/v1/namespaces/{path}", document, headers)

    def test_a_run_gets_its_signal_in_the_namespace_of_the_client(self) -> None:
        with connect(os.environ["ONRUSH_TOKEN"], "orders") as orders:
            run = orders.start_workflow("order")
            orders.signal(run, "paid", {"cents": 5})
            self.assertEqual(orders.result(run, wait=10).json(), {"cents": 5})
        status = client.run_status(run)
        self.assertEqual((status.workflow, status.namespace, status.state), ("order", "orders", "finished"))
        self.assertRaises(onrush.NotFound, client.start_workflow, "order")

    def test_a_run_is_cancelled(self) -> None:
        run = client.start_workflow("order.orders")
        self.assertEqual(client.cancel_run(run).state, "cancelled")
        self.assertRaises(onrush.Conflict, client.result, run, wait=10)

    def test_a_failed_run_is_resumed(self) -> None:
        run = client.start_workflow("broken")
        self.assertRaises(onrush.FunctionFailed, client.result, run, wait=10)
        self.assertEqual([step.state for step in client.run_status(run).steps], ["failed"])
        self.assertEqual(client.resume_run(run).state, "running")


class Keys(unittest.TestCase):
    def test_special_keys_stay_distinct_across_pages(self) -> None:
        store = client.keys("special")
        for key in SPECIAL_KEYS:
            revision = store.put(key, key)
            self.assertEqual(store.get(key), onrush.Value(key.encode(), revision))
        self.assertEqual([entry.key for entry in store.list(page_size=1)], sorted(SPECIAL_KEYS))
        self.assertEqual([entry.key for entry in store.list("a b+")], ["a b+c"])
        self.assertIsNone(client.keys("special.other").get("a/b"))
        self.assertRaises(ValueError, store.get, "")

    def test_conditions_guard_writes_and_deletes(self) -> None:
        store = client.keys("locks")
        first = store.put("lock", b"", if_absent=True, ttl=90.5)
        self.assertIsNotNone(next(store.list()).expires_ms)
        self.assertRaises(onrush.Conflict, store.put, "lock", "b", if_absent=True)
        second = store.put("lock", "b", if_revision=first)
        self.assertRaises(onrush.Conflict, store.delete, "lock", if_revision=first)
        store.delete("lock", if_revision=second)
        self.assertIsNone(store.get("lock", local=True))

    def test_a_counter_goes_up_and_down(self) -> None:
        self.assertEqual([client.keys().add("count", amount) for amount in (5, 0, -7)], [5, 5, -2])

    def test_several_keys_change_together_or_not_at_all(self) -> None:
        store = client.keys("draw")
        for value, expected in ((b"\xff", [True, 1]), (b"other", None)):
            results = store.atomic([{"put": "won", "value": value}, {"increment": "winners", "max": 1}])
            self.assertEqual(results, expected)
        self.assertEqual(getattr(store.get("won"), "data", None), b"\xff")


class Objects(unittest.TestCase):
    def test_special_keys_stay_distinct_across_pages(self) -> None:
        store = client.objects("special")
        for key in SPECIAL_KEYS:
            store.put(key, key.encode())
        self.assertEqual([store.get(key).decode() for key in SPECIAL_KEYS], SPECIAL_KEYS)
        self.assertEqual([entry.key for entry in store.list(page_size=5)], sorted(SPECIAL_KEYS))

    def test_a_file_is_streamed_replaced_and_deleted(self) -> None:
        store, content = client.objects("files"), os.urandom(1 << 20)
        digest = store.put("file", io.BytesIO(content), content_type="image/png", if_absent=True, ttl=3600)
        self.assertEqual(digest, hashlib.sha256(content).hexdigest())
        self.assertEqual([(entry.size, entry.type) for entry in store.list()], [(len(content), "image/png")])
        self.assertEqual(store.get("file"), content)
        store.put("file", b"", if_digest=digest)
        self.assertEqual(store.get("file"), b"")
        self.assertRaises(onrush.Conflict, store.put, "file", b"late", if_digest=digest)
        store.delete("file")
        self.assertRaises(onrush.NotFound, store.get, "file")

    def test_signed_urls_need_no_token(self) -> None:
        store, key, gateway = client.objects("signed"), "a b/ü+?.txt", os.environ["ONRUSH_GATEWAY"]
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=os.environ["ONRUSH_CA"]))
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        upload = store.sign(key, "PUT", valid_for=600, max_size=10, content_type="text/plain", once=True)
        self.assertIn("&once=", upload.url)
        browser.open(urllib.request.Request(gateway + upload.url, b"signed", method="PUT")).close()
        with browser.open(gateway + store.sign(key).url) as response:
            self.assertEqual(response.read(), b"signed")
        store.put(key, b"x", content_encoding="br", cache_control="no-store", content_disposition="inline")
        with browser.open(gateway + store.sign(key, filename="a.txt").url) as response:
            headers = [response.headers[name] for name in ("content-encoding", "cache-control", "content-disposition")]
            self.assertEqual(headers, ["br", "no-store", 'attachment; filename="a.txt"'])


class Caches(unittest.TestCase):
    def test_a_purge_names_the_nodes_that_have_confirmed_it(self) -> None:
        outcome = client.purge(functions=["echo"], urls=("/a",))
        self.assertTrue(outcome.confirmed and not outcome.unconfirmed)
        self.assertRaises(onrush.NotFound, client.purge, functions=["missing"])
        self.assertRaises(onrush.BadRequest, client.purge, tags="photo-7")


class Access(unittest.TestCase):
    def test_a_request_without_a_token_is_unauthenticated(self) -> None:
        with connect(None) as anonymous:
            self.assertRaises(onrush.Unauthenticated, anonymous.invoke, "echo")

    def test_a_token_has_only_its_permissions(self) -> None:
        with connect(os.environ["READER_TOKEN"]) as reader:
            self.assertEqual(reader.describe("echo").name, "echo")
            self.assertRaises(onrush.Forbidden, reader.invoke, "echo")
            self.assertRaises(onrush.Forbidden, reader.objects().put, "large", bytes(8 << 20))

    def test_a_node_of_an_unknown_authority_gets_no_request(self) -> None:
        with self.assertRaisesRegex(onrush.TransportError, "ca.pem") as caught:
            onrush.Client(os.environ["ONRUSH_API"], token=os.environ["ONRUSH_TOKEN"]).functions()
        self.assertFalse(caught.exception.sent)

    def test_a_header_does_not_replace_the_token(self) -> None:
        self.assertRaises(ValueError, client.invoke, "echo", headers={"Authorization": "Basic YTpi"})
