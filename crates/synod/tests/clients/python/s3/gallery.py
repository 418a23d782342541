"""A web application on the port in its argument. It writes an image for the browser to choose."""

import json
import struct
import sys
import zlib
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from support import ENDPOINT, policy, s3


def png(width: int) -> bytes:
    header, pixels = struct.pack(">IIB4x", width, 1, 8), zlib.compress(bytes(width + 1))
    chunks = [b"IHDR" + header, b"IDAT" + pixels, b"IEND"]
    framed = (struct.pack(">I", len(own) - 4) + own + struct.pack(">I", zlib.crc32(own)) for own in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def upload_page() -> str:
    fields = {"Content-Type": "image/png", "success_action_redirect": f"http://synod.test:{sys.argv[1]}/"}
    form = s3.generate_presigned_post("gallery", "public/${filename}", fields, [{k: v} for k, v in fields.items()])
    hidden = "".join(f'<input type=hidden name="{k}" value="{escape(v)}">' for k, v in form["fields"].items())
    return f"""<style>:focus {{ outline: solid }}</style>
        <form method=post enctype=multipart/form-data action="{form["url"]}">
        {hidden}<input type=file name=file><button>Upload</button></form>"""


def result_page(key: str) -> str:
    form = json.dumps(s3.generate_presigned_post("gallery", "private/note"))
    return f"""<base href="{ENDPOINT}/gallery/">Stored {escape(key)}
        <img src="{escape(key)}"><img src="private/cat.png">
        <script>async function statuses() {{
            const form = {form}, body = new FormData();
            for (const name in form.fields) body.append(name, form.fields[name]);
            body.append("file", new Blob(["text"]));
            const replies = [await fetch(form.url, {{method: "POST", body}})];
            for (const url of [document.images[0].src, "private/note", "."]) replies.push(await fetch(url));
            return replies.map(reply => reply.status).join();
        }}</script>"""


class Pages(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        keys = parse_qs(urlsplit(self.path).query).get("key")
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write((result_page(keys[0]) if keys else upload_page()).encode())


Path("my cat.png").write_bytes(png(3))
s3.create_bucket(Bucket="gallery")
s3.put_bucket_policy(Bucket="gallery", Policy=policy("GetObject", "gallery/public/*"))
s3.put_object(Bucket="gallery", Key="private/cat.png", Body=png(5), ContentType="image/png")
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Pages).serve_forever()
