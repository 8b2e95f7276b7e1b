"""A client of examples/image-service."""

import io
import json
import urllib.error
import urllib.request
from dataclasses import dataclass
from email.message import Message
from typing import Any

from PIL import Image

ROTATE, QR_CODE, CORNERS, THUMBNAIL, TEXT, PATCH, SLICES, CONVERT = range(8)


@dataclass
class Reply:
    status: int
    headers: Message
    body: bytes

    def json(self) -> Any:
        assert self.status == 200, (self.status, self.body)
        return json.loads(self.body)

    def expect_error(self, code: str, words: str = "") -> None:
        assert 400 <= self.status < 500, (code, self.status, self.body[:300])
        error = json.loads(self.body)
        assert error["code"] == code and error["message"] and words in error["message"], (code, words, error)


@dataclass
class Service:
    gateway: str

    def send(self, method: str, path: str, body: bytes | None = None) -> Reply:
        try:
            response = urllib.request.urlopen(urllib.request.Request(self.gateway + path, body, method=method))
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            return Reply(response.status, response.headers, response.read())

    def post(self, path: str, document: object) -> Reply:
        return self.send("POST", f"/image-service/{path}", json.dumps(document).encode())

    def sign(self, name: str) -> Any:
        return self.post("uploads", {"file_name": name}).json()

    def upload(self, name: str, file: bytes) -> str:
        """Returns the stored name."""
        target = self.sign(name)
        reply = self.send(target["method"], target["url"], file)
        assert reply.status == 200, (reply.status, reply.body)
        return str(target["file_name"])

    def process(self, name: str, op: int, **parameters: object) -> Reply:
        return self.post("process", {"file_name": name, "op": op, "op_par": parameters})

    def pictures(self, name: str, op: int, **parameters: object) -> list[Image.Image]:
        result = self.process(name, op, **parameters).json()
        assert len(result["data"]) == len(result["links"]) == result["file_cnt"], result
        return [self.download(link) for link in result["links"]]

    def picture(self, name: str, op: int, **parameters: object) -> Image.Image:
        [picture] = self.pictures(name, op, **parameters)
        return picture

    def download(self, link: str) -> Image.Image:
        reply = self.send("GET", link)
        assert reply.status == 200 and "public" in reply.headers["cache-control"], (reply.status, reply.headers)
        picture = Image.open(io.BytesIO(reply.body))
        assert reply.headers["content-type"] == picture.get_format_mimetype(), reply.headers
        assert not picture.getexif(), "results have no EXIF"
        return picture
