import unittest

from app import app


class AppTest(unittest.TestCase):
    def test_greets_by_name(self):
        self.assertEqual(app.test_client().get("/hello/you").json, {"message": "Hello, you!"})

    def test_links_have_the_prefix_of_the_gateway(self):
        reply = app.test_client().get("/", headers={"x-forwarded-prefix": "/function/a"})
        self.assertEqual(reply.json["next"], "/function/a/hello/world")
