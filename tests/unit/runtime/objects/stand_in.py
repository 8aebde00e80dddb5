"""A small S3 server on loopback with one bucket in memory. A test's `rule` changes its answers."""

import re
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape, unescape

PAGE_OBJECTS = 2
MODIFIED = "<LastModified>2026-01-01T00:00:00Z</LastModified>"


def refusal(status, code, details="", headers=()):
    return status, f"<Error><Code>{code}</Code>{details}</Error>".encode(), dict(headers)


def without_tokens(request):
    """A rule: pages say `IsTruncated`, but have no continuation token."""
    is_listing = "list-type" in request.query
    return (200, request.listing(has_token=False).encode(), {}) if is_listing else None


class Request(BaseHTTPRequestHandler):
    """A rule sees `command`, `headers`, `key`, `query`, and the `key_id` and `region` of the signature."""

    def answer(self):
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        url = urlsplit(self.path)
        self.query = dict(parse_qsl(url.query, keep_blank_values=True))
        self.key = unquote(url.path).removeprefix("/data").removeprefix("/")
        signed = re.search(r"Credential=(\w+)/\d+/([\w-]+)", self.headers.get("authorization", ""))
        self.key_id, self.region = signed.groups() if signed else ("", "")
        self.server.seen.append(self)
        status, body, headers = self.server.rule(self) or self.served()
        with suppress(ConnectionError):  # a client may want only the headers
            self.send_response(status)
            for name, text in {"etag": '"1"', "content-length": len(body), **headers}.items():
                self.send_header(name, text)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer  # noqa: N815

    def served(self):
        content = self.server.content
        if "list-type" in self.query:
            return 200, self.listing().encode(), {}
        if "uploads" in self.query or "uploadId" in self.query:
            return 200, self.multipart().encode(), {}
        if "delete" in self.query:
            keys = re.findall("<Key>(.*?)</Key>", self.body.decode())
            for key in keys:
                content.pop(unescape(key), None)
            deleted = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
            return 200, f"<DeleteResult>{deleted}</DeleteResult>".encode(), {}
        if self.command == "PUT":
            content[self.key] = self.body
            return 200, b"", {}
        if self.key not in content:  # for a DELETE too, as some services do
            return refusal(404, "NoSuchKey")
        if self.command == "DELETE":
            del content[self.key]
            return 204, b"", {}
        return self.object(content[self.key])

    def object(self, data):
        if "range" not in self.headers:
            return 200, data, {}
        first, last = map(int, re.findall(r"\d+", self.headers["range"]))
        if not (part := data[first : last + 1]):
            return refusal(416, "InvalidRange")
        return 206, part, {"content-range": f"bytes {first}-{first + len(part) - 1}/{len(data)}"}

    def listing(self, has_token=True):
        content, query = self.server.content, self.query
        after = query.get("continuation-token") or query.get("start-after", "")
        prefix, is_level = query.get("prefix", ""), "delimiter" in query

        def entry(key):
            name, slash, _ = key[len(prefix) :].partition("/")
            return (prefix + name + slash, bool(slash)) if is_level else (key, False)

        every = {entry(key) for key in list(content) if key.startswith(prefix)}
        entries = sorted(each for each in every if each[0] > after)
        page = entries[: self.server.page_objects]
        parts = [
            f"<CommonPrefixes><Prefix>{escape(key)}</Prefix></CommonPrefixes>"
            if is_folder
            else f"<Contents><Key>{escape(key)}</Key><Size>{len(content.get(key, b''))}</Size>"
            f'<ETag>"1"</ETag>{MODIFIED}</Contents>'
            for key, is_folder in page
        ]
        parts.append(f"<IsTruncated>{str(page != entries).lower()}</IsTruncated>")
        if page != entries and has_token:
            parts.append(f"<NextContinuationToken>{escape(page[-1][0])}</NextContinuationToken>")
        return f"<ListBucketResult>{''.join(parts)}</ListBucketResult>"

    def multipart(self):
        parts = self.server.parts
        if "uploads" in self.query:
            parts.clear()
        elif self.command == "PUT":
            parts[int(self.query["partNumber"])] = self.body
        elif self.command == "POST":
            self.server.content[self.key] = b"".join(parts[number] for number in sorted(parts))
        return "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"

    def log_message(self, *_):
        pass


@contextmanager
def stand_in():
    with ThreadingHTTPServer(("127.0.0.1", 0), Request) as server:
        server.content, server.parts, server.seen, server.rule = {}, {}, [], lambda _: None
        server.page_objects = PAGE_OBJECTS
        server.url = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
