"""Requests as browsers send them, to a cluster without authentication."""

import os

from support import BucketTest, policy, s3, send

APP = {"Origin": "https://www.app.test"}


class Pages(BucketTest):
    def test_another_site_can_do_only_what_a_rule_allows(self) -> None:
        url = f"/{self.bucket}/k"
        preflight = APP | {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "x-a"}
        image = {"Referer": APP["Origin"] + "/page", "Sec-Fetch-Site": "cross-site"}
        allowed = [("OPTIONS", preflight), ("PUT", APP), ("GET", image)]
        self.assertEqual([send(method, url, b"", headers).status for method, headers in allowed], [403] * 3)
        rules = [{"AllowedOrigins": ["https://*.app.test"], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["*"]}]
        s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": rules})
        self.assertEqual(s3.get_bucket_cors(Bucket=self.bucket)["CORSRules"], rules)
        self.assertEqual([send(method, url, b"", headers).status for method, headers in allowed], [200] * 3)
        self.assertEqual(send("GET", url + "none", b"", APP).headers["Access-Control-Allow-Origin"], APP["Origin"])
        for method, target, headers in [
            ("DELETE", url, APP),
            ("GET", "/", APP),
            ("PUT", s3.generate_presigned_url("put_object", self.at()), {"Origin": "https://other.test"}),
            ("PUT", url, APP | {"x-amz-copy-source": "other/k"}),
            ("PUT", f"/{self.bucket}?cors", APP),
            ("PUT", f"/{self.bucket}?policy", APP),
            ("PUT", f"/{self.bucket}?lifecycle", APP),
            ("GET", url, {"Host": "unknown", "User-Agent": "Mozilla/5.0"}),
        ]:
            self.assertEqual(send(method, target, b"", headers).code, "AccessDenied", headers)
        s3.delete_bucket_cors(Bucket=self.bucket)
        self.assertEqual(send("GET", url, b"", APP).status, 403)
        s3.put_bucket_policy(Bucket=self.bucket, Policy=policy("GetObject", f"{self.bucket}/k"))
        self.assertEqual([send(method, url, b"", headers).status for method, headers in allowed], [403, 403, 200])

    def test_a_stored_page_runs_on_neither_port(self) -> None:
        s3.put_object(**self.at(), Body=b"<p>", ContentType="text/html")
        self.assertEqual(send("GET", f"/{self.bucket}/k").headers["Content-Security-Policy"], "sandbox")
        for kind, allowed in ("audio/wav", "sandbox allow-same-origin"), ("audio/wav,text/html", "sandbox"):
            reply = send("GET", f"/{self.bucket}/k?response-content-type={kind}")
            self.assertEqual(reply.headers["Content-Security-Policy"], allowed)
        file = send("GET", f"/synod/v1/files/{self.bucket}/k", to=os.environ["SYNOD_ENDPOINTS"])
        self.assertEqual([file.body, file.headers["Content-Type"]], [b"<p>", "application/octet-stream"])
