"""Public access blocks and ownerships, on a cluster whose root has the password `pw`."""

import os
import subprocess
from contextlib import nullcontext

import boto3
from access import client
from botocore.config import Config
from support import ENDPOINT, BucketTest, policy, s3, send, synod

OPTIONS = "BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"
ROOT = "--user root:pw"


def block(bucket: str, *options: str) -> None:
    wanted = {name: name in options for name in OPTIONS}
    s3.put_public_access_block(Bucket=bucket, PublicAccessBlockConfiguration=wanted)
    assert s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"] == wanted


class Blocks(BucketTest):
    def publish(self) -> None:
        s3.put_object(**self.at("by-policy"))
        s3.put_object(**self.at("by-acl"), ACL="public-read")
        s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")
        s3.put_bucket_policy(Bucket=self.bucket, Policy=policy("GetObject", f"{self.bucket}/by-policy"))

    def statuses(self) -> list[int]:
        return [send("GET", f"/{self.bucket}/{key}").status for key in ("by-acl", "", "by-policy")]

    def test_two_options_close_what_is_public_until_they_are_lifted(self) -> None:
        self.publish()
        for options, statuses in [
            (["BlockPublicAcls", "BlockPublicPolicy"], [200, 200, 200]),
            (["IgnorePublicAcls"], [403, 403, 200]),
            (["RestrictPublicBuckets"], [200, 200, 403]),
            (list(OPTIONS), [403, 403, 403]),
        ]:
            block(self.bucket, *options)
            self.assertEqual(self.statuses(), statuses, options)
            doctor = [os.environ["SYNOD_BIN"], "doctor", *ROOT.split()]
            report = subprocess.run(doctor, capture_output=True, text=True, check=False).stdout
            self.assertEqual(self.bucket in report, 200 in statuses, report)
        self.assertNotIn("AllUsers", str(s3.get_object_acl(**self.at("by-acl"))))
        self.assertFalse(s3.get_bucket_policy_status(Bucket=self.bucket)["PolicyStatus"]["IsPublic"])
        s3.delete_public_access_block(Bucket=self.bucket)
        self.assertEqual(self.statuses(), [200, 200, 200])

    def test_two_options_refuse_what_would_become_public(self) -> None:
        s3.put_object(**self.at())
        block(self.bucket, "BlockPublicAcls", "BlockPublicPolicy")
        for call in s3.put_object, s3.put_object_acl, s3.create_multipart_upload:
            with self.fails("AccessDenied"):
                call(**self.at(), ACL="public-read")
        with self.fails("AccessDenied"):
            s3.copy_object(**self.at("copy"), CopySource=self.at(), ACL="public-read")
        with self.fails("AccessDenied"):
            s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")
        with self.fails("AccessDenied"):
            s3.put_bucket_policy(Bucket=self.bucket, Policy=policy("GetObject", f"{self.bucket}/*"))
        s3.put_object(**self.at(), ACL="private")
        self.assertEqual(send("GET", f"/{self.bucket}/k").status, 403)

    def test_an_acl_passes_no_block_in_a_move(self) -> None:
        for number, option in enumerate(["BlockPublicAcls", "IgnorePublicAcls"]):
            closed = f"{self.bucket}-{number}"
            s3.create_bucket(Bucket=closed)
            s3.put_object(Bucket=closed, Key="out", ACL="public-read", Body=b"data", ContentType="a/b")
            s3.put_object(**self.at("in"), ACL="public-read", Body=b"data", ContentType="a/b")
            block(closed, option)
            synod(f"files move {self.bucket}/in {closed}/in {ROOT}")
            synod(f"files move {closed}/out {self.bucket}/out{number} {ROOT}")
            s3.delete_public_access_block(Bucket=closed)
            for bucket, key in (closed, "in"), (self.bucket, f"out{number}"):
                self.assertEqual(send("GET", f"/{bucket}/{key}").status, 403, (option, key))
                got = s3.get_object(Bucket=bucket, Key=key)
                self.assertEqual([got["Body"].read(), got["ContentType"]], [b"data", "a/b"])

    def test_only_a_private_object_can_be_moved_under_enforced_ownership(self) -> None:
        owned = f"{self.bucket}-owned"
        s3.create_bucket(Bucket=owned, ObjectOwnership="BucketOwnerEnforced")
        s3.put_object(**self.at(), ACL="public-read")
        move = f"files move {self.bucket}/k {owned}/k {ROOT}"
        self.assertIn("private first", synod(move, 1))
        s3.put_object_acl(**self.at(), ACL="private")
        synod(move)
        self.assertEqual(send("GET", f"/{owned}/k").status, 403)

    def test_a_restore_publishes_nothing_that_was_blocked(self) -> None:
        self.publish()
        block(self.bucket, *OPTIONS)
        synod(f"backups create {self.bucket} {ROOT}")
        for is_lost in True, False:
            for key in "by-acl", "by-policy":
                s3.delete_object(**self.at(key))
            s3.delete_bucket(Bucket=self.bucket)
            if not is_lost:
                s3.create_bucket(Bucket=self.bucket)
            synod(f"backups restore {self.bucket} --directory {self.bucket} {ROOT}")
            self.assertEqual([self.read("by-acl"), self.statuses()], [b"", [403, 403, 403]])
            with self.fails("AccessDenied") if is_lost else nullcontext():
                s3.put_object_acl(**self.at("by-acl"), ACL="public-read")

    def test_lifting_a_protection_needs_the_right_to_read_and_a_signature_that_covers_it(self) -> None:
        block(self.bucket, *OPTIONS)
        synod(f"roles create writer {ROOT}")
        synod(f"roles grant writer write directory {self.bucket} {ROOT}")
        create = [os.environ["SYNOD_BIN"], *f"users create bob --role writer --new-password-stdin {ROOT}".split()]
        subprocess.run(create, input=b"pw\n", capture_output=True, check=True)
        bob = client(*[line.split("=")[1] for line in synod(f"access-keys create bob {ROOT}").split()])
        bob.put_object(**self.at())
        for call in bob.delete_public_access_block, bob.delete_bucket_ownership_controls:
            with self.fails("AccessDenied"):
                call(Bucket=self.bucket)
        signer = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(signature_version="s3"))
        url = signer.generate_presigned_url("delete_bucket", {"Bucket": self.bucket})
        codes = [send("DELETE", url + more).code for more in ("", "&publicAccessBlock")]
        self.assertEqual(codes, ["BucketNotEmpty", "SignatureDoesNotMatch"])
