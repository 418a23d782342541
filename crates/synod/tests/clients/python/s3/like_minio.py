"""A node with `--s3-like-minio`, whose root has the password `pw`."""

from bodies import UNSIGNED, Signed
from support import BucketTest, s3, send, synod


class LikeMinio(BucketTest):
    def statuses(self, *keys: str) -> list[int]:
        return [send("GET", f"/{self.bucket}/{key}").status for key in keys]

    def test_no_way_of_uploading_publishes_until_the_owner_enables_acls(self) -> None:
        self.bucket += "-acl"
        s3.create_bucket(Bucket=self.bucket, ACL="public-read-write")
        s3.put_object(**self.at(), ACL="public-read")
        s3.put_object(**self.at("other"), ACL="authenticated-read")
        s3.put_object(**self.at("other"), GrantRead="id=someone")
        s3.copy_object(**self.at("copy"), CopySource=self.at(), ACL="public-read")
        upload = self.at("parts")
        upload["UploadId"] = s3.create_multipart_upload(**upload, ACL="public-read")["UploadId"]
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        form = s3.generate_presigned_post(self.bucket, "form", {"acl": "public-read"}, [{"acl": "public-read"}])
        fields = (form["fields"] | {"file": "x"}).items()
        body = "".join(f'--x\r\nContent-Disposition: form-data; name="{k}"\r\n\r\n{v}\r\n' for k, v in fields)
        kind = {"Content-Type": "multipart/form-data; boundary=x"}
        self.assertEqual(send("POST", form["url"], f"{body}--x--".encode(), kind).code, "204")
        with self.fails("NotImplemented"):
            s3.put_object_acl(**self.at(), ACL="public-read")
        with self.fails("NotImplemented"):
            s3.put_bucket_acl(Bucket=self.bucket, ACL="public-read")
        s3.put_object_acl(**self.at(), ACL="private")
        self.assertEqual(self.statuses("", "k", "copy", "parts", "form"), [403] * 5)

        with self.fails("BucketAlreadyOwnedByYou"):
            s3.create_bucket(Bucket=self.bucket, ObjectOwnership="ObjectWriter")
        controls = {"Rules": [{"ObjectOwnership": "ObjectWriter"}]}
        s3.put_bucket_ownership_controls(Bucket=self.bucket, OwnershipControls=controls)
        s3.put_object(**self.at("new"), ACL="public-read")
        self.assertEqual(self.statuses("new", "", "copy", "parts", "form"), [200] + [403] * 4)
        with self.fails("NotImplemented"):
            s3.put_object(**self.at("other"), GrantRead="id=someone")

    def test_a_stored_acl_is_never_hidden(self) -> None:
        site = f"{self.bucket}-site"
        s3.create_bucket(Bucket=site, ObjectOwnership="BucketOwnerPreferred")
        s3.put_object(Bucket=site, Key="k", ACL="public-read")
        self.assertEqual(send("GET", f"/{site}/k").status, 200)
        synod(f"files move {site}/k {self.bucket}/k --user root:pw")
        grants = [grant["Permission"] for grant in s3.get_object_acl(**self.at())["Grants"]]
        self.assertEqual((self.statuses("k"), grants), ([200], ["READ", "FULL_CONTROL"]))
        s3.put_object_acl(**self.at(), ACL="private")
        self.assertEqual(self.statuses("k"), [403])

    def test_the_etag_header_has_the_spelling_of_s3(self) -> None:
        for method, operation in [("PUT", "put_object"), ("GET", "get_object")]:
            reply = send(method, s3.generate_presigned_url(operation, self.at()))
            self.assertIn("ETag", list(reply.headers.keys()))

    def test_a_bucket_in_both_the_host_name_and_the_path_is_refused(self) -> None:
        host = {"Host": f"{self.bucket}.localhost"}
        paths = ["/k", f"/{self.bucket}/k", "/invoices"]
        codes = [Signed("PUT", path, UNSIGNED, host).send(b"") for path in paths]
        self.assertEqual(codes, ["200", "InvalidRequest", "InvalidRequest"])
        self.assertEqual([own["Key"] for own in s3.list_objects(Bucket=self.bucket)["Contents"]], ["k"])
