"""Uploads from forms, with both versions of signatures."""

import os

import boto3
from botocore.config import Config
from support import ENDPOINT, MIB, BucketTest, Reply, s3, send


def post(bucket: str, fields: dict[str, str], data: bytes, end: bytes = b"\r\n--boundary--\r\n") -> Reply:
    start = "--boundary\r\nContent-Disposition: form-data; name="
    head = "".join(f'{start}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
    head += f'{start}"file"; filename="é 1.png"\r\n\r\n'
    headers = {"Content-Type": "multipart/form-data; boundary=boundary", "x-amz-acl": "public-read"}
    return send("POST", f"/{bucket}", head.encode() + data + end, headers)


class Forms(BucketTest):
    def test_a_form_stores_only_what_its_policy_allows(self) -> None:
        for version in "s3", "s3v4":
            signer = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(signature_version=version))
            conditions = [["starts-with", "$Content-Type", "image/"], ["content-length-range", 2, 2 * MIB]]
            form, expired = [
                signer.generate_presigned_post(
                    self.bucket, "in/${filename}", {"Content-Type": "image/png"}, list(conditions), seconds
                )["fields"]
                for seconds in (600, -1)
            ]
            data = os.urandom(2 * MIB)
            reply = post(self.bucket, form, data)
            self.assertEqual(reply.headers["Location"], f"{ENDPOINT}/{self.bucket}/in/%C3%A9%201.png", reply)
            for fields, body, code in [
                (form, b"x", "EntityTooSmall"),
                (form, data + b"x", "EntityTooLarge"),
                (expired, b"xx", "AccessDenied"),
                (expired | {"policy": form["policy"]}, b"xx", "SignatureDoesNotMatch"),
                ({"key": "in/k"}, b"xx", "AccessDenied"),
                (form | {"key": "k"}, b"xx", "AccessDenied"),
                (form | {"KEY": "k"}, b"xx", "InvalidArgument"),
                (form | {"key": "in/../k"}, b"xx", "InvalidArgument"),
                (form | {"acl": "public-read"}, b"xx", "AccessDenied"),
                (form | {"Content-Type": "image/png,text/html"}, b"xx", "AccessDenied"),
                (form | {"x-amz-checksum-crc32": "AAAAAA=="}, b"xx", "BadDigest"),
            ]:
                self.assertEqual(post(self.bucket, fields, body).code, code, fields)
            self.assertEqual(post("other", form | {"bucket": self.bucket}, b"xx").code, "AccessDenied")
            self.assertEqual(post(self.bucket, form, bytes(MIB), end=b"").code, "IncompleteBody")

            stored = s3.get_object(**self.at("in/é 1.png"))
            self.assertEqual([stored["Body"].read(), stored["ContentType"]], [data, "image/png"])
            self.assertEqual(s3.list_objects_v2(Bucket=self.bucket)["KeyCount"], 1)
            self.assertEqual(send("GET", reply.headers["Location"]).status, 403)
