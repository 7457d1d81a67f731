"""An S3 server in memory, with faults."""

import os
import threading
from contextlib import suppress
from hashlib import md5
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest

from odradek.common.object_store import s3_retries

LOCATION = "s3://b"


def refusal(status, code, more=""):
    return status, f"<Error><Code>{code}</Code><Message>it&apos;s so</Message>{more}</Error>".encode()


class Request(BaseHTTPRequestHandler):
    """A request to S3. The server's `fault` may return a status and a body for it, or "hang", "drop" or "stall".

    A third item has the response's headers. The server's `requests` has the `verb` of each request."""

    def serve(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        url = urlsplit(self.path)
        self.query = dict(parse_qsl(url.query))
        self.key = unquote(url.path).removeprefix("/b").removeprefix("/")
        self.verb = "LIST" if self.command == "GET" and not self.key else self.command
        self.server.requests.append(self.verb)
        fault = self.server.fault(self)
        with suppress(OSError):
            if fault not in ("hang", "drop"):
                status, body, *headers = fault if isinstance(fault, tuple) else self.answer()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                for name, value in dict(*headers).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body[:1] if fault == "stall" else body)
            if fault in ("hang", "stall"):
                self.rfile.read(1)

    def answer(self):
        files = self.server.files
        if self.verb == "LIST":
            after = self.query.get("continuation-token") or self.query.get("start-after", "")
            return self.page(after, "NextContinuationToken")
        if self.verb == "PUT":
            if refused := self.check_condition():
                return refused
            files[self.key] = self.body
            return 200, b"", {"ETag": self.server.etag(self.body)}
        if self.verb == "DELETE":
            files.pop(self.key, None)
            return 204, b""
        if (data := files.get(self.key)) is None:
            return refusal(404, "NoSuchKey")
        if "Range" in self.headers:
            return self.part_of(data)
        return 200, data, {"ETag": self.server.etag(data)}

    def check_condition(self):
        data = self.server.files.get(self.key)
        etag = self.headers.get("If-Match")
        if etag and data is None:
            return refusal(404, "NoSuchKey")
        if (etag and etag != self.server.etag(data)) or (
            "If-None-Match" in self.headers and data is not None
        ):
            return refusal(412, "PreconditionFailed")
        return None

    def page(self, after, token_tag):
        """A page of a listing. If more follows, the element `token_tag` has its last key."""
        prefix, files = self.query.get("prefix", ""), dict(self.server.files)
        keys = sorted(key for key in files if key.startswith(prefix) and key > after)
        if "delimiter" in self.query:
            keys = [key for key in keys if "/" not in key.removeprefix(prefix)]
        shown = keys[: self.server.page_files]
        row = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2001-01-01T00:00:00Z</LastModified></Contents>"
        rows = [row.format(key, len(files[key])) for key in shown]
        if shown != keys:
            rows.append(f"<IsTruncated>true</IsTruncated><{token_tag}>{shown[-1]}</{token_tag}>")
        return 200, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()

    def part_of(self, data):
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        part = data[first : last + 1]
        if not part:
            return refusal(416, "InvalidRange")
        content_range = f"bytes {first}-{first + len(part) - 1}/{len(data)}"
        return 206, part, {"ETag": self.server.etag(data), "Content-Range": content_range}

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, *_):
        pass


@pytest.fixture
def s3(monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Request) as server:
        server.files = {}
        server.requests = []
        server.page_files = 1000
        server.etag = lambda data: f'"{md5(data).hexdigest()}"'
        server.fault = lambda _: None
        server.url = f"http://127.0.0.1:{server.server_port}"
        for name in [one for one in os.environ if one.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name in "AWS_ENDPOINT_URL", "AWS_METADATA_ENDPOINT":
            monkeypatch.setenv(name, server.url)
        for name in "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
            monkeypatch.setenv(name, "test")
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        monkeypatch.setattr(s3_retries, "PAUSES_S", (0,))
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def quick_clock(s3, monkeypatch):
    """Each request takes 20 s, so that retries soon run out."""
    monkeypatch.setattr(s3_retries, "time", SimpleNamespace(monotonic=lambda: 20 * len(s3.requests)))


def in_turn(*faults):
    """A `fault` that gives these answers to the next requests, and then the right ones."""
    left = list(faults)
    return lambda _: left.pop(0) if left else None
