"""A bucket for each test, and requests that boto3 would not send."""

import http.client
import json
import os
import re
import subprocess
import unittest
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import boto3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
MIB = 1 << 20
s3 = boto3.client("s3", endpoint_url=ENDPOINT)
anybody = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(signature_version=UNSIGNED))


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def code(self) -> str:
        found = re.search(b"<Code>(.*)</Code>", self.body)
        return found[1].decode() if found else str(self.status)


def send(method: str, url: str, body: bytes = b"", headers: dict[str, str] | None = None, to: str = ENDPOINT) -> Reply:
    """Connects to `to`. A host in `url` only goes into the Host header."""
    kind = http.client.HTTPSConnection if to.startswith("https") else http.client.HTTPConnection
    connection, parts = kind(urlsplit(to).netloc, timeout=120), urlsplit(url)
    host = {"Host": parts.netloc} if parts.netloc else {}
    target = f"{parts.path}?{parts.query}" if parts.query else parts.path
    connection.request(method, target, body, host | (headers or {}))
    response = connection.getresponse()
    return Reply(response.status, response.headers, response.read())


def synod(words: str, status: int = 0) -> str:
    done = subprocess.run([os.environ["SYNOD_BIN"], *words.split()], capture_output=True, text=True, check=False)
    assert done.returncode == status, done
    return done.stdout + (done.stderr if status else "")


def policy(action: str, resource: str, **more: Any) -> str:
    allow = {"Effect": "Allow", "Principal": "*", "Action": f"s3:{action}", "Resource": f"arn:aws:s3:::{resource}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [allow | more]})


class BucketTest(unittest.TestCase):
    def setUp(self) -> None:
        self.bucket = uuid.uuid4().hex
        s3.create_bucket(Bucket=self.bucket)

    def at(self, key: str = "k") -> dict[str, Any]:
        return {"Bucket": self.bucket, "Key": key}

    def read(self, key: str = "k", **options: Any) -> bytes:
        return bytes(s3.get_object(**self.at(key), **options)["Body"].read())

    @contextmanager
    def fails(self, code: str) -> Iterator[None]:
        with self.assertRaises(ClientError) as caught:
            yield
        self.assertEqual(caught.exception.response["Error"]["Code"], code)
