"""Tags, and the expiry rules that select by them."""

import os
import time
from collections.abc import Callable
from pathlib import Path

from support import MIB, BucketTest, s3


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.2)


class Expiry(BucketTest):
    def tags(self, key: str) -> dict[str, str]:
        return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**self.at(key))["TagSet"]}

    def test_tags_are_copied_and_changed_without_changing_their_object(self) -> None:
        s3.put_object(**self.at(), Body=b"data", Tagging="a=b+c%26&d")
        before = s3.list_objects_v2(Bucket=self.bucket)["Contents"]
        s3.copy_object(**self.at("same"), CopySource=self.at(), MetadataDirective="REPLACE")
        s3.copy_object(**self.at("other"), CopySource=self.at(), TaggingDirective="REPLACE", Tagging="e=f")
        s3.put_object_tagging(**self.at(), Tagging={"TagSet": [{"Key": "é", "Value": "+="}]})
        with self.fails("InvalidTag"):
            s3.put_object(**self.at(), Tagging="a=1&a=2")
        found = [self.tags(key) for key in ("same", "other", "k")]
        self.assertEqual(found, [{"a": "b c&", "d": ""}, {"e": "f"}, {"é": "+="}])
        self.assertEqual(s3.list_objects_v2(Bucket=self.bucket, Prefix="k")["Contents"], before)

    def test_a_new_bucket_gets_the_tags_in_its_configuration(self) -> None:
        tags = [{"Key": "team", "Value": "web"}]
        for _ in range(2):
            s3.create_bucket(Bucket=f"{self.bucket}-new", CreateBucketConfiguration={"Tags": tags})
        self.assertEqual(s3.get_bucket_tagging(Bucket=f"{self.bucket}-new")["TagSet"], tags)
        with self.fails("BucketAlreadyOwnedByYou"):
            s3.create_bucket(Bucket=self.bucket, CreateBucketConfiguration={"Tags": tags})

    def test_rules_delete_what_is_due_and_its_space_comes_back(self) -> None:
        size = 3 * MIB + 17
        s3.put_object(**self.at("tmp/large"), Body=os.urandom(size))
        for key, tags in ("tmp/", ""), ("tmp2", ""), ("x/due", "a=1"), ("x/other", "a=2"), ("young", "a=1"):
            s3.put_object(**self.at(key), Tagging=tags)
        # The tests run in the directory of the cluster.
        segments = [path for path in Path().glob("**/segments/**/*") if path.stat().st_size >= size]
        self.assertTrue(segments)
        past = {"Status": "Enabled", "Expiration": {"Date": "2020-01-01"}}
        rules = [
            past | {"Filter": {"Prefix": "tmp/"}},
            past | {"Filter": {"And": {"Prefix": "x/", "Tags": [{"Key": "a", "Value": "1"}]}}},
            past | {"Filter": {}, "Status": "Disabled"},
            {"ID": "day", "Status": "Enabled", "Filter": {"Prefix": "y"}, "Expiration": {"Days": 1}},
        ]
        s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration={"Rules": rules})
        wait_for(lambda: not any(path.exists() for path in segments))
        wait_for(lambda: s3.list_objects_v2(Bucket=self.bucket)["KeyCount"] <= 3)
        left = [own["Key"] for own in s3.list_objects_v2(Bucket=self.bucket)["Contents"]]
        self.assertEqual(left, ["tmp2", "x/other", "young"])
        self.assertIn('00:00:00 GMT", rule-id="day"', s3.head_object(**self.at("young"))["Expiration"])
