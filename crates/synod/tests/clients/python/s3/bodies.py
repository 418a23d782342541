"""The five forms of a body, and bad input. botocore makes the signatures."""

import http.client
import socket
import zlib
from base64 import b64encode
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from urllib.parse import urlsplit

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from support import ENDPOINT, MIB, BucketTest, s3, send

UNSIGNED, CHUNKS = "UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
SIGNER = S3SigV4Auth(boto3.Session().get_credentials(), "s3", "any-region")


class Signed:
    """The head of a request, and the chain of its chunks' signatures."""

    def __init__(self, method: str, path: str, form: str, headers: dict[str, str], age_hours: int = 0) -> None:
        self.time = (datetime.now(UTC) - timedelta(hours=age_hours)).strftime("%Y%m%dT%H%M%SZ")
        self.form, self.headers = form, headers | {"x-amz-date": self.time, "x-amz-content-sha256": form}
        self.request = request = AWSRequest(method, ENDPOINT + path, self.headers)
        request.context["timestamp"] = self.time
        self.last = str(SIGNER.signature(SIGNER.string_to_sign(request, SIGNER.canonical_request(request)), request))
        names = SIGNER.signed_headers(SIGNER.headers_to_sign(request))
        self.headers["Authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={SIGNER.scope(request)},SignedHeaders={names},Signature={self.last}"
        )

    def sign(self, kind: str, *parts: bytes) -> bytes:
        lines = [f"AWS4-HMAC-SHA256-{kind}", self.time, SIGNER.credential_scope(self.request), self.last]
        self.last = SIGNER.signature("\n".join(lines + [sha256(part).hexdigest() for part in parts]), self.request)
        return self.last.encode()

    def frame(self, data: bytes) -> bytes:
        body, is_signed = b"", self.form.startswith(CHUNKS)
        for chunk in [data[at : at + 65536] for at in range(0, len(data), 65536)] + [b""]:
            signature = b";chunk-signature=" + self.sign("PAYLOAD", b"", chunk) if is_signed else b""
            body += b"%x%s\r\n%s" % (len(chunk), signature, chunk and chunk + b"\r\n")
        if self.form.endswith("TRAILER"):
            line = f"x-amz-checksum-crc32:{crc32(data)}".encode()
            body += line + b"\r\n"
            if is_signed:
                body += b"x-amz-trailer-signature:" + self.sign("TRAILER", line + b"\n") + b"\r\n"
        return body + b"\r\n"

    def send(self, body: bytes = b"new") -> str:
        return send(self.request.method, self.request.url, body, self.headers).code


def crc32(data: bytes) -> str:
    return b64encode(zlib.crc32(data).to_bytes(4)).decode()


class Bodies(BucketTest):
    def setUp(self) -> None:
        super().setUp()
        self.path = f"/{self.bucket}/k"
        s3.put_object(**self.at(), Body=b"old")

    def tearDown(self) -> None:
        self.assertEqual(self.read(), b"old")

    def test_each_form_is_stored_only_if_it_is_intact(self) -> None:
        for data in b"#" * 300, b"#" * 400_000:
            framed = {"x-amz-decoded-content-length": str(len(data)), "content-encoding": "aws-chunked"}
            trailer = framed | {"x-amz-trailer": "x-amz-checksum-crc32"}
            for form, headers, code in [
                (sha256(data).hexdigest(), {}, "XAmzContentSHA256Mismatch"),
                (UNSIGNED, {"x-amz-checksum-crc32": crc32(data)}, "BadDigest"),
                ("STREAMING-UNSIGNED-PAYLOAD-TRAILER", trailer, "BadDigest"),
                (CHUNKS, framed, "SignatureDoesNotMatch"),
                (CHUNKS + "-TRAILER", trailer, "SignatureDoesNotMatch"),
            ]:
                good, bad = [Signed("PUT", path, form, headers) for path in (self.path + form, self.path)]
                is_framed = form.startswith("STREAMING")
                self.assertEqual(good.send(good.frame(data) if is_framed else data), "200", form)
                self.assertTrue(self.read("k" + form) == data, form)
                body = bad.frame(data) if is_framed else data
                self.assertEqual(bad.send(body.replace(b"#", b"!", 1)), code, form)
                self.assertEqual(bad.send(body[: len(body) // 2]), "IncompleteBody" if is_framed else code, form)
            self.assertEqual(bad.send(body.split(b"x-amz-trailer-signature")[0]), "MalformedTrailerError")
            self.assertEqual(bad.send(body[:-68] + b"0" * 64 + b"\r\n\r\n"), "SignatureDoesNotMatch")

    def test_a_connection_that_ends_early_stores_nothing(self) -> None:
        connection = http.client.HTTPConnection(urlsplit(ENDPOINT).netloc, timeout=120)
        headers = Signed("PUT", self.path, UNSIGNED, {"Content-Length": str(1 << 50)}).headers
        connection.request("PUT", self.path, bytes(50_000), headers)
        connection.sock.shutdown(socket.SHUT_WR)
        self.assertIn(b"IncompleteBody", connection.getresponse().read())

    def test_bad_requests_get_their_codes(self) -> None:
        for suffix, headers, code in [
            ("?retention", {}, "NotImplemented"),
            ("?retention=1", {}, "NotImplemented"),
            ("?uploadId=1", {}, "NotImplemented"),
            ("?partNumber=1&uploadId=x", {}, "NoSuchUpload"),
            ("?partNumber=10001&uploadId=1", {}, "InvalidArgument"),
            ("/../k", {}, "InvalidArgument"),
            ("%FF", {}, "InvalidURI"),
            ("k" * 1024, {}, "KeyTooLongError"),
            ("", {"content-md5": "A" * 22 + "=="}, "BadDigest"),
            ("", {"content-md5": "A"}, "InvalidDigest"),
            ("", {"x-amz-meta-a": "a" * 9000}, "MetadataTooLarge"),
            ("", {"x-amz-server-side-encryption": "AES256"}, "NotImplemented"),
            ("", {"x-amz-write-offset-bytes": "3"}, "NotImplemented"),
        ]:
            self.assertEqual(Signed("PUT", self.path + suffix, UNSIGNED, headers).send(), code, (suffix, headers))
        self.assertEqual(Signed("PUT", self.path, UNSIGNED, {}, age_hours=1).send(), "RequestTimeTooSkewed")
        self.assertEqual(Signed("DELETE", self.path + "?acl", UNSIGNED, {}).send(), "NotImplemented")

    def test_xml_must_be_complete_and_of_limited_size(self) -> None:
        start = b"<Delete><Object><Key>k</Key></Object>"
        large = start + b" " * 4 * MIB + b"</Delete>"
        plain, framed = [Signed("POST", f"/{self.bucket}?delete", form, {}) for form in (UNSIGNED, CHUNKS)]
        self.assertEqual(plain.send(start), "MalformedXML")
        self.assertEqual([plain.send(large), framed.send(framed.frame(large))], ["MaxMessageLengthExceeded"] * 2)
