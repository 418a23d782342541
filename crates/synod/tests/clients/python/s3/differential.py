"""Sends the same random requests to Synod and to MinIO, and compares the answers.

Usage: differential.py MINIO_URL SEED STEPS. Both servers have the key in the environment.

MinIO differs from S3 in these ways, which the comparison leaves out:
- It does not list `a/b` beside an object `a`, so no key here is also a directory.
- It has error codes of its own for invalid keys, so only the refusal is compared.
- It refuses to copy a part from a key that starts with a slash.
- The order and the pages of its listings follow its directories. Their entries are compared, and Synod's
  pages are checked against S3's rule.
"""

import random
import sys
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import unquote_plus

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from support import ENDPOINT, send

PIECES = [*"ab +%&<>\"'?#=;:,*~!$@\\{|^`[(\t\r\n\x01\x1b\x7f\x89é\u2028\uffff😀", "e\u0301", "%2F", "%20", "&amp;", "..."]
FIELDS = ["ETag", "ContentLength", "ContentRange", "ContentType", "ContentDisposition", "Metadata"]
rng, bucket = random.Random(int(sys.argv[2])), f"seed-{sys.argv[2]}"
config = Config(signature_version="s3v4", request_checksum_calculation="when_required", retries={"max_attempts": 0})
synod, minio = [boto3.client("s3", endpoint_url=url, config=config) for url in (ENDPOINT, sys.argv[1])]


def name() -> str:
    return "".join(rng.choices(PIECES, k=rng.randint(1, 4)))


def new_keys() -> list[str]:
    directories = [""]
    for _ in range(6):
        directories.append(rng.choice(directories) + name() + "/")
    files = [rng.choice(directories) + name() for _ in range(30)]
    return [key for key in files if key + "/" not in directories]


def put(key: str, body: bytes, options: dict[str, Any], s3: Any) -> Any:
    return s3.put_object(Bucket=bucket, Key=key, Body=body, **options)["ETag"]


def put_invalid(key: str, s3: Any) -> Any:
    try:
        return put(key, b"", {}, s3)
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


def get(key: str, options: dict[str, Any], s3: Any) -> Any:
    got = s3.get_object(Bucket=bucket, Key=key, **options)
    return [got["Body"].read(), *map(got.get, FIELDS)]


def presigned(method: str, key: str, body: bytes, s3: Any) -> Any:
    url = s3.generate_presigned_url(f"{method.lower()}_object", {"Bucket": bucket, "Key": key})
    reply = send(method, url, body, {}, s3.meta.endpoint_url)
    return reply.code, reply.headers["ETag"]


def copy(key: str, source: str, s3: Any) -> Any:
    s3.copy_object(Bucket=bucket, Key=key, CopySource={"Bucket": bucket, "Key": source})
    return get(key, {}, s3)


def multipart(key: str, source: str, s3: Any) -> Any:
    at = {"Bucket": bucket, "Key": key}
    at["UploadId"] = s3.create_multipart_upload(**at, ContentType="a/b")["UploadId"]
    s3.upload_part_copy(**at, PartNumber=3, CopySource={"Bucket": bucket, "Key": source})
    parts = [{"PartNumber": part["PartNumber"], "ETag": part["ETag"]} for part in s3.list_parts(**at)["Parts"]]
    return parts, s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts})["ETag"]


def delete(key: str, s3: Any) -> None:
    s3.delete_object(Bucket=bucket, Key=key)


def delete_many(keys: list[str], s3: Any) -> Any:
    done = s3.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": key} for key in keys]})
    return sorted(own["Key"] for own in done["Deleted"]), done.get("Errors")


def listing(operation: str, prefix: str, delimiter: str, size: int, s3: Any) -> Any:
    pages = s3.get_paginator(operation).paginate(
        Bucket=bucket, Prefix=prefix, Delimiter=delimiter, PaginationConfig={"PageSize": size if s3 is synod else 1000}
    )
    entries = []
    for page in pages:
        # boto3 decodes every field but this one.
        assert (unquote_plus(page["Prefix"]) if operation == "list_objects" else page["Prefix"]) == prefix, page
        objects = [(own["Key"], own["Size"], own["ETag"]) for own in page.get("Contents", page.get("Versions", []))]
        prefixes = [(own["Prefix"], 0, "") for own in page.get("CommonPrefixes", [])]
        if s3 is synod:
            assert objects == sorted(objects) and (len(objects + prefixes) == size or not page["IsTruncated"]), page
        entries += sorted(objects + prefixes)
    return entries


def random_request(keys: list[str]) -> "partial[Any]":
    key, other = [rng.choice(["", "", "", "/", "//"]) + own for own in rng.sample(keys, 2)]
    body, first = rng.randbytes(rng.choice([1, 9, 9, 20_000])), rng.randrange(12)
    written: list[dict[str, Any]] = [{}, {"IfNoneMatch": "*"}, {"ContentType": "a/b", "Metadata": {"a": "%41 +b"}}]
    read = [{"Range": f"bytes={own}"} for own in (f"{first}-", f"{first}-15", f"-{first + 1}")]
    read += [{}, {"IfMatch": '"0"'}, {"IfNoneMatch": '"0"'}, {"ResponseContentDisposition": 'a; b="c+ %41"'}]
    in_xml = [own for own in keys if not set(own) & set("\x01\x1b\uffff")]
    operation = rng.choice(["list_objects", "list_objects_v2", "list_object_versions"])
    prefix, delimiter = key.lstrip("/")[: rng.randrange(6)].rstrip("."), rng.choice(["", "/", "/", rng.choice(PIECES)])
    return rng.choice(
        [
            *[partial(put, key, body, rng.choice(written))] * 3,
            *[partial(get, key, rng.choice(read))] * 2,
            *[partial(listing, operation, prefix, delimiter, rng.randint(1, 9))] * 3,
            partial(put, "/" + key.replace("/", "//"), body, {}),
            partial(put_invalid, key.lstrip("/") + rng.choice(["//a", "/../a", "/./a", "/..", "\0", "a" * 1025])),
            partial(presigned, "PUT", key, body),
            partial(presigned, "GET", key, b""),
            partial(copy, key, other),
            partial(multipart, key, other.lstrip("/")),
            partial(delete, key),
            partial(delete_many, rng.sample(in_xml, 2)),
        ]
    )


def answer(request: Callable[[Any], Any], s3: Any) -> tuple[str, Any]:
    try:
        return "success", request(s3)
    except ClientError as error:
        return error.response["Error"]["Code"], None


def main() -> None:
    keys, outcomes = sorted(set(new_keys())), Counter[str]()
    for s3 in synod, minio:
        s3.create_bucket(Bucket=bucket)
    requests = [random_request(keys) for _ in range(int(sys.argv[3]))] + [partial(get, key, {}) for key in keys]
    for step, request in enumerate(requests):
        ours, theirs = answer(request, synod), answer(request, minio)
        assert ours == theirs, f"step {step}: {request!a:.500}\nSynod: {ours!a:.2000}\nMinIO: {theirs!a:.2000}"
        outcomes[ours[0]] += 1
    assert outcomes["success"] > len(requests) / 2, outcomes
    print(outcomes)


main()
