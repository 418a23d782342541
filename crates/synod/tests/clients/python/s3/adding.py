"""The right to add files, through every API, on a cluster whose root has the password `pw`."""

import os
from pathlib import Path
from typing import Any

from access import auth, client
from support import MIB, BucketTest, policy, s3, send, synod


class Adding(BucketTest):
    def new_user(self, *rights: str) -> Any:
        """It is named like the bucket."""
        name, root = self.bucket, auth("authenticate", "", name="root", password="pw")["token"]
        auth("user/add", root, name=name, password="pw")
        auth("role/add", root, name=name)
        auth("user/grant", root, user=name, role=name)
        for right in rights:
            synod(f"roles grant {name} {right} {name} --user root:pw")
        return client(*[line.split("=")[1] for line in synod(f"access-keys create {name} --user root:pw").split()])

    def test_no_api_replaces_or_deletes(self) -> None:
        user, name = self.new_user("write new-files", "read directory"), self.bucket
        uploads = []
        for _ in range(2):
            upload = {"UploadId": user.create_multipart_upload(**self.at())["UploadId"], **self.at()}
            part = {"PartNumber": 1, "ETag": user.upload_part(**upload, PartNumber=1, Body=b"first")["ETag"]}
            uploads.append(upload | {"MultipartUpload": {"Parts": [part]}})
        user.complete_multipart_upload(**uploads[0])
        user.put_object(**self.at("large"), Body=bytes(2 * MIB))
        rules = {"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Date": "2020-01-01"}}]}
        for call, arguments in [
            (user.complete_multipart_upload, uploads[1]),
            (user.upload_part, upload | {"PartNumber": 1}),
            (user.put_object, self.at()),
            (user.put_object, self.at() | {"Body": bytes(MIB)}),
            (user.put_object, self.at() | {"IfMatch": "*"}),
            (user.put_object, self.at("new") | {"ACL": "public-read"}),
            (user.copy_object, self.at() | {"CopySource": self.at("large")}),
            (user.delete_object, self.at()),
            (user.delete_object_tagging, self.at()),
            (user.put_object_acl, self.at() | {"ACL": "public-read"}),
            (user.put_bucket_acl, {"Bucket": name, "ACL": "public-read-write"}),
            (user.put_bucket_policy, {"Bucket": name, "Policy": policy("DeleteObject", f"{name}/*")}),
            (user.put_bucket_lifecycle_configuration, {"Bucket": name, "LifecycleConfiguration": rules}),
            (user.delete_bucket, {"Bucket": name}),
        ]:
            with self.subTest(call.__name__), self.fails("AccessDenied"):
                call(**arguments)
        self.assertNotIn("Deleted", user.delete_objects(Bucket=name, Delete={"Objects": [{"Key": "k"}]}))

        token = {"Authorization": auth("authenticate", "", name=name, password="pw")["token"]}
        for method, key, headers, status in [
            ("PUT", "http", token, 201),
            ("PUT", "k", token, 403),
            ("PUT", "k", token | {"If-Match": "*"}, 403),
            ("DELETE", "k", token, 403),
        ]:
            reply = send(method, f"/synod/v1/files/{name}/{key}", b"", headers, os.environ["SYNOD_ENDPOINTS"])
            self.assertEqual(reply.status, status, reply)

        Path("local").write_bytes(bytes(MIB))
        synod(f"files put local {name}/command --user {name}:pw")
        for command in (
            f"files put local {name}/k",
            f"files rm {name}/k",
            f"files mv {name}/k {name}/moved",
            f"run sort synod://{name}/k --output synod://{name}/out",
        ):
            self.assertIn("permission", synod(f"{command} --user {name}:pw", 1))
        self.assertEqual(self.read(), b"first")

    def test_the_uploads_of_others_need_the_full_right(self) -> None:
        user = self.new_user("write new-files")
        other = {"UploadId": s3.create_multipart_upload(**self.at())["UploadId"], **self.at()}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**other, PartNumber=1, Body=b"x")["ETag"]}
        parts = {"MultipartUpload": {"Parts": [part]}}
        s3.put_object(**self.at("source"), Body=b"y", ACL="public-read")
        for state in "open", "completed":
            for call, arguments in [
                (user.list_parts, other),
                (user.list_multipart_uploads, {"Bucket": self.bucket}),
                (user.upload_part, other | {"PartNumber": 1, "Body": b"y"}),
                (user.upload_part_copy, other | {"PartNumber": 1, "CopySource": self.at("source")}),
                (user.complete_multipart_upload, other | parts),
                (user.abort_multipart_upload, other),
            ]:
                with self.subTest(call.__name__, state=state), self.fails("AccessDenied"):
                    call(**arguments)
            s3.complete_multipart_upload(**other, **parts)
        s3.delete_object(**self.at())

        own = {"UploadId": user.create_multipart_upload(**self.at("own"))["UploadId"], **self.at("own")}
        user.upload_part(**own, PartNumber=1, Body=b"x")
        self.assertEqual(len(user.list_parts(**own)["Parts"]), 1)
        for _ in range(2):
            user.complete_multipart_upload(**own, **parts)
        for sender in user, s3:
            sender.abort_multipart_upload(**self.at(), UploadId=user.create_multipart_upload(**self.at())["UploadId"])

    def test_a_user_who_cannot_read_cannot_publish_but_reads_what_is_public(self) -> None:
        user, everything = self.new_user("write directory"), policy("GetObject", f"{self.bucket}/*")
        user.put_object(**self.at())
        with self.fails("AccessDenied"):
            user.put_bucket_policy(Bucket=self.bucket, Policy=everything)
        with self.fails("AccessDenied"):
            user.put_object_acl(**self.at(), ACL="public-read")
        with self.fails("AccessDenied"):
            user.get_object(**self.at())
        s3.put_bucket_policy(Bucket=self.bucket, Policy=everything)
        user.get_object(**self.at())
