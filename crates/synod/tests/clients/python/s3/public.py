"""Policies and ACLs, on a cluster whose root has the password `pw`."""

import json
import os
import subprocess

from access import auth
from support import MIB, BucketTest, anybody, policy, s3, send


class Public(BucketTest):
    def allow(self, action: str, keys: str) -> None:
        s3.put_bucket_policy(Bucket=self.bucket, Policy=policy(action, self.bucket + keys))

    def statuses(self, *targets: str, method: str = "GET") -> list[int]:
        return [send(method, f"/{self.bucket}{target}").status for target in targets]

    def test_a_policy_opens_only_its_action_and_keys_until_it_is_deleted(self) -> None:
        data = os.urandom(3 * MIB)
        s3.put_object(**self.at("pub/k"), Body=data)
        s3.put_object(**self.at())
        self.allow("GetObject", "/pub/*")
        self.assertEqual(send("GET", f"/{self.bucket}/pub/k").body, data)
        self.assertEqual(self.statuses("/pub/none", "/pub/../k"), [404, 404])
        closed = "/k", "/none", "", "?prefix=pub/", "?policy", "?uploads", "/pub/k?tagging", "/pub/k?acl"
        self.assertEqual(set(self.statuses(*closed)), {403})
        for method in "PUT", "DELETE":
            self.assertEqual(set(self.statuses("/pub/k", "/pub/k?tagging", "?policy", "", method=method)), {403})
        file = send("GET", f"/synod/v1/files/{self.bucket}/pub/k", to=os.environ["SYNOD_ENDPOINTS"])
        self.assertEqual(file.status, 401)

        limited = policy("GetObject", f"{self.bucket}/*", Condition={"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}})
        with self.fails("NotImplemented"):
            s3.put_bucket_policy(Bucket=self.bucket, Policy=limited)
        self.assertEqual(self.statuses("/pub/k", "/k", method="HEAD"), [200, 403])
        s3.delete_bucket_policy(Bucket=self.bucket)
        self.assertEqual(self.statuses("/pub/k"), [403])

    def test_public_uploads_can_neither_read_nor_publish_nor_delete(self) -> None:
        s3.put_object(**self.at(), Body=b"secret")
        self.allow("PutObject", "/in/*")
        anybody.put_object(**self.at("in/k"), Body=bytes(MIB))
        refused = "/k", "/in/k?x-amz-acl=public-read", f"/in/k?x-amz-copy-source={self.bucket}/k"
        self.assertEqual(set(self.statuses(*refused, method="PUT")), {403})
        self.assertEqual(self.statuses("/in/k") + self.statuses("/in/k", method="DELETE"), [403, 403])
        self.allow("DeleteObject", "/in/*")
        result = anybody.delete_objects(Bucket=self.bucket, Delete={"Objects": [{"Key": "in/k"}, {"Key": "k"}]})
        self.assertEqual([result["Deleted"], self.read()], [[{"Key": "in/k"}], b"secret"])

    def test_a_public_listing_has_only_the_metadata_and_tags_that_are_public(self) -> None:
        s3.put_object(**self.at(), Metadata={"team": "billing"}, Tagging="state=rejected")
        statements = []
        for action, keys, shown in [
            ("ListBucket", "", [False, False]),
            ("GetObject", "/*", [True, False]),
            ("GetObjectTagging", "/*", [True, True]),
        ]:
            statements += json.loads(policy(action, self.bucket + keys))["Statement"]
            s3.put_bucket_policy(Bucket=self.bucket, Policy=json.dumps({"Statement": statements}))
            listing = send("GET", f"/{self.bucket}?list-type=2&metadata=true").body
            self.assertEqual([word in listing for word in (b"<Key>k<", b"billing", b"rejected")], [True, *shown])

    def test_an_acl_belongs_to_one_version_of_one_object(self) -> None:
        data = os.urandom(3 * MIB)
        upload = {"UploadId": s3.create_multipart_upload(**self.at(), ACL="public-read")["UploadId"], **self.at()}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=data)["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        self.assertEqual(send("GET", f"/{self.bucket}/k").body, data)
        s3.copy_object(**self.at("copy"), CopySource=self.at())
        acl = {name: s3.get_object_acl(**self.at())[name] for name in ("Owner", "Grants")}
        s3.put_object(**self.at())
        self.assertEqual(self.statuses("/k", "/copy", ""), [403, 403, 403])
        s3.put_object_acl(**self.at(), AccessControlPolicy=acl)
        s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")
        self.assertEqual(self.statuses("/k", "/copy", ""), [200, 403, 200])
        s3.put_object_acl(**self.at(), ACL="private")
        self.assertEqual(self.statuses("/k"), [403])

    def test_a_new_bucket_of_the_same_name_is_private(self) -> None:
        self.allow("ListBucket", "")
        self.assertEqual(self.statuses(""), [200])
        s3.delete_bucket(Bucket=self.bucket)
        s3.create_bucket(Bucket=self.bucket)
        self.assertEqual(self.statuses(""), [403])

    def test_a_bucket_with_enforced_ownership_takes_no_public_acl(self) -> None:
        self.bucket += "-owned"
        s3.create_bucket(Bucket=self.bucket, ObjectOwnership="BucketOwnerEnforced")
        self.assertIn("BucketOwnerEnforced", str(s3.get_bucket_ownership_controls(Bucket=self.bucket)))
        s3.put_object(**self.at(), ACL="private")
        for call in s3.put_object, s3.put_object_acl, s3.create_multipart_upload:
            with self.fails("InvalidArgument"):
                call(**self.at(), ACL="public-read")
        with self.fails("InvalidArgument"):
            s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")

    def test_creating_a_bucket_again_with_enforced_ownership_enforces_it_or_fails(self) -> None:
        s3.put_object(**self.at(), ACL="public-read")
        with self.fails("InvalidArgument"):
            s3.create_bucket(Bucket=self.bucket, ObjectOwnership="BucketOwnerEnforced")
        s3.put_object_acl(**self.at(), ACL="private")
        s3.create_bucket(Bucket=self.bucket, ObjectOwnership="BucketOwnerEnforced")
        with self.fails("InvalidArgument"):
            s3.put_object_acl(**self.at(), ACL="public-read")

    def test_doctor_and_the_console_show_what_is_public(self) -> None:
        self.allow("GetObject", "/pub/*")
        s3.put_object(**self.at("logo"), ACL="public-read")
        root = {"Authorization": auth("authenticate", "", name="root", password="pw")["token"]}
        page = send("GET", "/console/files", b"", root, os.environ["SYNOD_ENDPOINTS"]).body
        doctor = [os.environ["SYNOD_BIN"], "doctor", "--user", "root:pw"]
        for output in page, subprocess.run(doctor, capture_output=True, check=False).stdout:
            text = " ".join(output.decode().split())
            self.assertIn(f"GetObject on {self.bucket}/pub/*", text)
            self.assertIn(f"{self.bucket}/logo", text)
