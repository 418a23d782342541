"""Awkward keys, host names and settings that are not set, on a cluster whose root has the password `pw`."""

import os
import subprocess
from pathlib import Path

from bodies import SIGNER, UNSIGNED, Signed
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from support import ENDPOINT, BucketTest, s3, send, synod


class Names(BucketTest):
    def keys(self) -> list[str]:
        return [own["Key"] for own in s3.list_objects(Bucket=self.bucket).get("Contents", [])]

    def test_awkward_keys_stay_in_their_bucket_and_in_a_download_directory(self) -> None:
        keys = ["/etc/a", "//b", "Icon\r", "\x1b[2J\n", "..\\..\\c", "..\t/d", "%2e%2e/e", "\x89"]
        for key in keys:
            s3.put_object(**self.at(key), Body=key.encode())
            self.assertEqual(self.read(key), key.encode())
            s3.abort_multipart_upload(**self.at(key), UploadId=s3.create_multipart_upload(**self.at(key))["UploadId"])
        for key in "/", "../a", "/../a", "a/../../b", "a\0":
            with self.fails("InvalidArgument"):
                s3.put_object(**self.at(key))
        stored = sorted(key.lstrip("/") for key in keys)
        self.assertEqual(self.keys(), stored)
        self.assertNotIn("\x1b", synod(f"files list -r {self.bucket} --user root:pw"))
        synod(f"files get {self.bucket} download --user root:pw")
        local = [str(path.relative_to("download")) for path in Path("download").rglob("*") if path.is_file()]
        self.assertEqual(sorted(local), stored)
        s3.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": key} for key in keys]})
        s3.delete_object(**self.at("/"))
        self.assertEqual(self.keys(), [])

    def test_a_plus_in_the_source_of_a_copy_is_a_space_or_a_plus(self) -> None:
        for key in "a b", "c+d", "e f", "e+f":
            s3.put_object(**self.at(key), Body=key.encode())
        for source, code, data in ("a+b", "200", b"a b"), ("c+d", "200", b"c+d"), ("e+f", "InvalidArgument", b"c+d"):
            copy = Signed("PUT", f"/{self.bucket}/k", UNSIGNED, {"x-amz-copy-source": f"{self.bucket}/{source}"})
            self.assertEqual([copy.send(b""), self.read()], [code, data])

    def test_every_listing_encodes_what_it_repeats(self) -> None:
        for call in s3.list_objects, s3.list_objects_v2, s3.list_object_versions, s3.list_multipart_uploads:
            page = call(Bucket=self.bucket, Prefix="a+%/", Delimiter="%", EncodingType="url")
            self.assertEqual([page["Prefix"], page["Delimiter"]], ["a%2B%25/", "%25"])

    def test_an_unknown_host_name_works_unless_it_starts_with_another_bucket(self) -> None:
        s3.create_bucket(Bucket="store")
        for host, code in ("s3.apps", "200"), ("store.apps.svc.cluster.local", "200"), ("store.s3", "InvalidRequest"):
            self.assertEqual(Signed("PUT", f"/{self.bucket}/k", UNSIGNED, {"Host": host}).send(), code, host)
        self.assertEqual(Signed("GET", "/?list-type=2", UNSIGNED, {"Host": "absent.s3"}).send(b""), "NoSuchBucket")

    def test_a_name_below_localhost_is_a_bucket_unless_it_names_the_service(self) -> None:
        for host, method, path, body, code in [
            ("minio", "PUT", f"/{self.bucket}/a", b"x", "200"),
            ("s3.shop", "PUT", f"/{self.bucket}/b", b"x", "200"),
            ("minio", "GET", "/", b"", "200"),
            ("minio", "PUT", "/by-path", b"", "200"),
            ("by-host", "GET", f"/{self.bucket}/a", b"", "NoSuchBucket"),
            ("by-host", "PUT", f"/{self.bucket}/d", b"x", "NoSuchBucket"),
            ("by-host", "DELETE", f"/{self.bucket}/a", b"", "NoSuchBucket"),
            ("by-host", "PUT", "/reports/", b"", "NoSuchBucket"),
            (self.bucket, "PUT", "/by-path/c", b"x", "200"),
            ("by-host", "HEAD", "/", b"", "404"),
            ("by-host", "GET", "/?list-type=2", b"", "NoSuchBucket"),
            ("by-host", "PUT", "/photo.png", b"x", "NoSuchBucket"),
            ("by-host", "PUT", "/", b"", "200"),
            ("by-host", "PUT", "//photo.png", b"x", "200"),
        ]:
            request = Signed(method, path, UNSIGNED, {"Host": f"{host}.localhost:9000"})
            self.assertEqual(request.send(body), code, (host, method, path))
        self.assertEqual(self.keys(), ["a", "b", "by-path/c"])
        s3.head_object(Bucket="by-host", Key="photo.png")

    def test_a_signature_covers_each_value_of_a_repeated_parameter(self) -> None:
        request = Signed("PUT", f"/{self.bucket}/k?t=2&t=1", UNSIGNED, {})
        self.assertEqual(request.send(), "200")
        self.assertEqual(send("PUT", request.request.url + "&t=3", b"", request.headers).code, "SignatureDoesNotMatch")

    def test_health_checks_need_no_key_and_hide_no_object(self) -> None:
        s3.create_bucket(Bucket="minio")
        s3.put_object(Bucket="minio", Key="health/live", Body=b"private")
        for check in "live", "ready", "cluster", "cluster/read":
            reply = send("GET", f"/minio/health/{check}")
            self.assertEqual([reply.status, reply.body], [200, b""])
        self.assertEqual(s3.get_object(Bucket="minio", Key="health/live")["Body"].read(), b"private")

    def test_unset_settings_can_be_read_and_deleted_but_not_set(self) -> None:
        for call, code in [
            (s3.get_bucket_encryption, "ServerSideEncryptionConfigurationNotFoundError"),
            (s3.get_bucket_replication, "ReplicationConfigurationNotFoundError"),
            (s3.get_bucket_website, "NoSuchWebsiteConfiguration"),
            (s3.get_object_lock_configuration, "ObjectLockConfigurationNotFoundError"),
            (s3.get_public_access_block, "NoSuchPublicAccessBlockConfiguration"),
        ]:
            with self.fails(code):
                call(Bucket=self.bucket)
            with self.fails("NoSuchBucket"):
                call(Bucket="absent")
        for call in s3.delete_bucket_website, s3.get_bucket_logging, s3.get_bucket_notification_configuration:
            self.assertEqual(list(call(Bucket=self.bucket)), ["ResponseMetadata"])
        self.assertEqual(send("GET", f"/{self.bucket}?logging").code, "AccessDenied")
        with self.fails("NotImplemented"):
            s3.put_bucket_website(Bucket=self.bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "a"}})

    def test_requests_as_javascript_and_curl_sign_them(self) -> None:
        request = AWSRequest("PUT", f"{ENDPOINT}/{self.bucket}/k?Content-Type=a%2Fb")
        S3SigV4QueryAuth(SIGNER.credentials, "s3", "any").add_auth(request)
        self.assertEqual(send("PUT", request.url, b"data", {"Content-Type": "a/b"}).code, "200")
        user = "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format_map(os.environ)
        curl = ["curl", "-sS", "--aws-sigv4", "aws:amz:any:s3", "--user", user, f"{ENDPOINT}/{self.bucket}/k"]
        self.assertEqual(subprocess.check_output(curl), b"data")
