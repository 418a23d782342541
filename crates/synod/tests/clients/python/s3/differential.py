"""Sends the same random requests to Synod and to MinIO, and compares the answers, with all of an error.

Usage: differential.py MINIO_URL SEED STEPS. Both servers have the key in the environment.

MinIO differs from S3 in these ways, which the comparison leaves out:
- It does not list `a/b` beside an object `a`, so no key here is also a directory.
- It has error codes of its own for invalid keys, so only the refusal is compared.
- It has messages of its own for a range and for a denial, and repeats the range in another form.
- It answers a range at the end of an empty object with an invalid Content-Range, so only the bytes count.
- It joins the values of a repeated `response-` parameter, so only other parameters are repeated.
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
from urllib.parse import quote, unquote_plus
from xml.etree import ElementTree

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.exceptions import ClientError
from support import ENDPOINT, Reply, policy, send

PIECES = [*"ab +%&<>\"'?#=;:,*~!$@\\{|^`[(\t\r\n\x01\x1b\x7f\x89é\u2028\uffff😀", "e\u0301", "%2F", "%20", "&amp;", "..."]
FIELDS = ["ETag", "ContentLength", "ContentRange", "ContentType", "ContentDisposition", "Metadata"]
HOSTS = ["objects", "minio.localhost", "s3.shop.localhost", "files.example.test", "minio.apps.svc.cluster.local"]
PARAMETERS = ["1700000000", "t=", "v=1", "download", "x-id=Any", "response-content-type=a%2Fb", "utm_source=a%20b"]
PARAMETERS += ["Content-Disposition=attachment", "cache-control=no-cache", "session-id=1"]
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
    if got["ContentLength"] == 0:
        got.pop("ContentRange", None)
    return [got["Body"].read(), *map(got.get, FIELDS)]


def comparable(error: dict[str, Any]) -> dict[str, Any]:
    """Replaces the values that differ by whether they are there."""
    own = ["RequestId", "HostId", "RangeRequested"] + ["Message"] * (error["Code"] in ("InvalidRange", "AccessDenied"))
    return {name: bool(value) if name in own else value for name, value in error.items()}


def by_hand(method: str, target: str, body: bytes, host: str, is_signed: bool, s3: Any) -> Reply:
    request = AWSRequest(method, f"http://{host}:9000/{target}", data=body)
    if is_signed:
        S3SigV4Auth(boto3.Session().get_credentials(), "s3", "us-east-1").add_auth(request)
    return send(method, request.url, body, dict(request.headers), s3.meta.endpoint_url)


def exchange(method: str, target: str, body: bytes, host: str, is_signed: bool, s3: Any) -> Any:
    reply = by_hand(method, target, body, host, is_signed, s3)
    if reply.status >= 400 and reply.body:
        return reply.status, comparable({own.tag: own.text for own in ElementTree.fromstring(reply.body)})
    names = ["ETag", "Content-Type", "Content-Disposition", "Cache-Control"] if reply.status < 400 else []
    return reply.status, reply.body, [reply.headers[name] for name in names]


def listing_with_metadata(s3: Any) -> Any:
    reply = by_hand("GET", f"{bucket}?list-type=2&metadata=true&encoding-type=url", b"", HOSTS[0], True, s3)
    return {
        unquote_plus(own.findtext("{*}Key", "")): [
            {field.tag: field.text for field in own.iterfind("{*}UserMetadata/*")},
            own.findtext("{*}UserTags"),
        ]
        for own in ElementTree.fromstring(reply.body).iterfind("{*}Contents")
    }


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


def publish(s3: Any) -> None:
    s3.put_bucket_policy(Bucket=bucket, Policy=policy("GetObject", f"{bucket}/*"))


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


def random_request(keys: list[str]) -> partial[Any]:
    key, other = [rng.choice(["", "", "", "/", "//"]) + own for own in rng.sample(keys, 2)]
    body, first = rng.randbytes(rng.choice([0, 1, 9, 9, 20_000])), rng.randrange(12)
    written: list[dict[str, Any]] = [{}, {"IfNoneMatch": "*"}, {"ContentType": "a/b", "Metadata": {"a": "%41 +b"}}]
    written += [{"ACL": "public-read"}, {"Tagging": "a=b&c=d"}]
    read = [{"Range": f"bytes={own}"} for own in (f"{first}-", f"{first}-15", f"-{first + 1}")]
    read += [{}, {"IfMatch": '"0"'}, {"IfNoneMatch": '"0"'}, {"ResponseContentDisposition": 'a; b="c+ %41"'}]
    in_xml = [own for own in keys if not set(own) & set("\x01\x1b\uffff")]
    operation = rng.choice(["list_objects", "list_objects_v2", "list_object_versions"])
    prefix, delimiter = key.lstrip("/")[: rng.randrange(6)].rstrip("."), rng.choice(["", "/", "/", rng.choice(PIECES)])
    query, host = rng.sample(PARAMETERS, rng.randrange(3)), rng.choice(HOSTS)
    target = f"{bucket}/{quote(key)}?" + "&".join(query)
    repeated = [pair for pair in query if not pair.startswith("response-")]
    missing = rng.choice([f"{bucket}?{own}" for own in ("tagging", "lifecycle", "cors")] + ["absent", "absent/k"])
    return rng.choice(
        [
            *[partial(exchange, method, target, b"", host, True) for method in ("GET", "HEAD", "DELETE")],
            partial(exchange, "PUT", target, body, host, True),
            partial(exchange, "GET", "&".join([target, *repeated]), b"", host, False),
            partial(exchange, "GET", rng.choice([missing, f"{bucket}/k?uploadId=1"]), b"", host, True),
            partial(listing_with_metadata),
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
        return error.response["Error"]["Code"], comparable(error.response["Error"])


def main() -> None:
    keys, outcomes = sorted(set(new_keys())), Counter[str]()
    for s3 in synod, minio:
        s3.create_bucket(Bucket=bucket)
    requests = [random_request(keys) for _ in range(int(sys.argv[3]))] + [partial(get, key, {}) for key in keys]
    requests.insert(0, partial(exchange, "GET", f"{bucket}?policy", b"", HOSTS[0], True))
    requests.insert(len(requests) // 2, partial(publish))
    requests.append(partial(exchange, "DELETE", bucket, b"", HOSTS[0], True))
    for step, request in enumerate(requests):
        ours, theirs = answer(request, synod), answer(request, minio)
        assert ours == theirs, f"step {step}: {request!a:.500}\nSynod: {ours!a:.2000}\nMinIO: {theirs!a:.2000}"
        outcomes[ours[0]] += 1
    assert outcomes["success"] > len(requests) / 2, outcomes
    print(outcomes)


main()
