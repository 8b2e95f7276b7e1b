"""`Platform` against the project in this folder. Runs twice: in the function `suite`, and against the node's API."""

import os
import unittest
import urllib.error
import urllib.request
import uuid
from unittest import mock

import onrush_client as onrush

IS_IN_FUNCTION = "AWS_LAMBDA_FUNCTION_NAME" in os.environ

platform = onrush.Platform(timeout=15)


def tearDownModule() -> None:
    platform.close()


class Channels(unittest.TestCase):
    def test_events_are_numbered(self) -> None:
        channel = f"live/{uuid.uuid4()}/a b?"
        self.assertTrue(platform.publish(channel, {"home": 2}).endswith("-1"))
        self.assertTrue(platform.publish(channel, "2:1", latest=True).endswith("-2"))


class Caches(unittest.TestCase):
    @unittest.skipUnless(IS_IN_FUNCTION, "only functions have a cache")
    def test_a_purge_drops_what_the_program_has_stored(self) -> None:
        entry = f"{os.environ['ONRUSH_STATE_URL']}/cache?url=https://example.com/{uuid.uuid4()}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(urllib.request.Request(entry, b"kept", {"cache-tag": "photo-7"}, method="PUT")).close()
        with opener.open(entry) as stored:
            self.assertEqual(stored.read(), b"kept")

        self.assertEqual(platform.purge(tags=["photo-7"]).unconfirmed, [])
        with self.assertRaises(urllib.error.HTTPError) as miss:
            opener.open(entry)
        miss.exception.close()
        self.assertEqual(miss.exception.code, 504)


class Stores(unittest.TestCase):
    def test_keys_hold_text_and_json(self) -> None:
        notes, prefix = platform.keys("notes"), f"{uuid.uuid4()}/"
        revision = notes.put(prefix + "a b?", {"text": "grüße"}, if_absent=True, ttl="1h")
        self.assertRaises(onrush.Conflict, notes.put, prefix + "a b?", "other", if_absent=True)
        value = notes.get(prefix + "a b?")
        self.assertEqual(value and (value.json(), value.revision), ({"text": "grüße"}, revision))
        self.assertEqual(notes.add(prefix + "count", 2), 2)
        count = notes.get(prefix + "count")
        self.assertEqual(count and count.text, "2")

        self.assertEqual([entry.key for entry in notes.list(prefix, page_size=1)], [prefix + "a b?", prefix + "count"])
        notes.delete(prefix + "count")
        self.assertIsNone(notes.get(prefix + "count"))

    def test_an_object_is_stored_signed_and_deleted(self) -> None:
        files, key = platform.objects("files"), str(uuid.uuid4())
        files.put(key, b"\x00\xff", content_type="image/png")
        self.assertEqual((files.get(key), [entry.type for entry in files.list(key)]), (b"\x00\xff", ["image/png"]))
        self.assertRegex(files.sign(key, "PUT", max_size="1MB").url, f"^/objects/files.default/{key}\\?.*sig=")
        files.delete(key)
        self.assertRaises(onrush.NotFound, files.get, key)


class Calls(unittest.TestCase):
    def test_the_function_gets_method_path_and_json(self) -> None:
        reply = platform.invoke("echo@1", {"a": [1]}, method="PUT", path="/a%20b?c=%26")
        self.assertEqual((reply.json(), reply.headers["content-type"]), ({"a": [1]}, "application/json"))
        self.assertEqual((reply.headers["x-echo-method"], reply.headers["x-echo-path"]), ("PUT", "/a%20b?c=%26"))

    def test_a_content_type_of_the_caller_is_kept(self) -> None:
        reply = platform.invoke("echo", [], headers={"Content-Type": "application/ld+json"})
        self.assertEqual(reply.headers.get_all("content-type"), ["application/ld+json"])

    def test_any_status_of_the_function_is_a_reply(self) -> None:
        for status in (202, 302, 404):
            with self.subTest(status):
                later = platform.invoke_async("status", path=f"/{status}")
                for reply in (platform.invoke("status", path=f"/{status}"), platform.result(later, wait=10)):
                    self.assertEqual((reply.status, reply.json()["message"]), (status, "of the function"))

    def test_an_idempotency_key_names_one_call(self) -> None:
        key = str(uuid.uuid4())
        call = platform.invoke_async("echo", {"to": "ada"}, idempotency_key=key)
        self.assertEqual(platform.invoke_async("echo", {"to": "ada"}, idempotency_key=key), call)
        self.assertEqual(platform.result(call, wait=10).json(), {"to": "ada"})
        self.assertEqual(platform.status(call).state, "finished")

    def test_a_delayed_call_is_pending(self) -> None:
        self.assertRaises(onrush.CallPending, platform.result, platform.invoke_async("echo", delay="1h"), wait=0)

    def test_a_path_must_be_absolute_and_encoded(self) -> None:
        for path in ("", "-other", "/a b", "/ü"):
            self.assertRaises(ValueError, platform.invoke, "echo", path=path)


class Workflows(unittest.TestCase):
    def test_a_run_waits_for_its_signal(self) -> None:
        key = str(uuid.uuid4())
        run = platform.start_workflow("order", {"id": 7}, idempotency_key=key)
        self.assertEqual(platform.start_workflow("order", {"id": 7}, idempotency_key=key), run)
        self.assertRaises(onrush.CallPending, platform.result, run, wait=0)

        platform.signal(run, "paid", {"by": "card"})
        self.assertEqual(platform.result(run, wait=10).json(), {"id": 7, "payment": {"by": "card"}})
        self.assertEqual([step.state for step in platform.run_status(run).steps], ["finished"] * 3)
        self.assertRaises(onrush.Conflict, platform.signal, run, "paid")


class Access(unittest.TestCase):
    def test_an_unlisted_target_is_forbidden_in_a_function(self) -> None:
        expected = onrush.Forbidden if IS_IN_FUNCTION else onrush.NotFound
        self.assertRaises(expected, platform.invoke, "other")
        self.assertRaises(expected, platform.invoke_async, "other")
        self.assertRaises(expected, platform.start_workflow, "other")
        self.assertRaises(expected, platform.objects("other").get, "key")

    def test_a_missing_url_says_what_to_do(self) -> None:
        advice = "outside of a function.*onrush dev"
        with mock.patch.dict(os.environ, clear=True), self.assertRaisesRegex(ValueError, advice):
            onrush.Platform()
