"""The paths under `/console`: static files, and the console's own calls on their way to the dispatcher.

No answer has CORS headers, and no page may be framed. `origin_check.py` keeps foreign web pages away.
"""

import re
from collections.abc import Mapping
from typing import Final

from msgspec import json

from router.services.table import CONSOLE
from router.transports.http_exchange import Exchange
from router.transports.http_headers import path_of
from router.transports.responses import JSON

ROOT: Final = b"/console"
BODY_BYTES_MAX: Final = 64 << 10
POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
"""The last two directives make the browser refuse every assignment of text as HTML."""

_GUARDS: Final = {
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
_CALL: Final = re.compile(rb"/api/([A-Za-z]{1,64})")
_TEXT: Final = {"Content-Type": "text/plain; charset=utf-8"}


def route_console(
    exchange: Exchange, method: bytes, url: bytes, headers: dict[bytes, bytes], body: bytes
) -> bool:
    """The `Routes` of the console."""
    path = path_of(url)
    if path != ROOT and not path.startswith(ROOT + b"/"):
        return False
    rest = path.removeprefix(ROOT)
    sent = {name.lower(): value.decode("latin-1").strip() for name, value in headers.items()}
    exchange.cors, exchange.is_head = False, method == b"HEAD"
    if method == b"POST" and (call := _CALL.fullmatch(rest)):
        _pass_on(exchange, call[1].decode(), sent, body)
    elif method not in (b"GET", b"HEAD"):
        _send(exchange, 405, {**_TEXT, "Allow": "GET, HEAD"}, b"Method not allowed\n")
    elif not rest:
        # Relative, like every link of the console: a proxy may have put a prefix before the path.
        _send(exchange, 302, {"Location": "console/"}, b"")
    else:
        _send_file(exchange, rest[1:].decode("latin-1"), sent)
    return True


def _pass_on(exchange: Exchange, name: str, sent: Mapping[bytes, str], body: bytes) -> None:
    exchange.content_type = JSON
    if sent.get(b"content-type", "").partition(";")[0].strip().lower() != JSON.decode():
        _refuse(exchange, 400, "ValidationException", "Send Content-Type: application/json.")
    elif len(body) > BODY_BYTES_MAX:
        _refuse(exchange, 413, "ValidationException", f"The body exceeds {BODY_BYTES_MAX} bytes.")
    else:
        exchange.connection.server_state.dispatch(
            CONSOLE.prefix + name, body, exchange, exchange.reply
        )


def _refuse(exchange: Exchange, status: int, code: str, message: str) -> None:
    exchange.reply(status, json.encode({"__type": code, "message": message}))


def _send_file(exchange: Exchange, name: str, sent: Mapping[bytes, str]) -> None:
    from router.services.console import files  # most routers never serve one

    file = files.find(name)
    if file is None:
        _send(exchange, 404, _TEXT, b"The console has no such file.\n")
        return
    headers = {"ETag": file.etag, "Cache-Control": "no-cache", "Vary": "Accept-Encoding"}
    if file.etag in sent.get(b"if-none-match", ""):
        _send(exchange, 304, headers, b"")
        return
    headers["Content-Type"] = file.content_type
    if exchange.coding == b"gzip":
        _send(exchange, 200, {**headers, "Content-Encoding": "gzip"}, file.gzipped)
    else:
        _send(exchange, 200, headers, file.plain)


def _send(exchange: Exchange, status: int, headers: Mapping[str, str], body: bytes) -> None:
    connection = exchange.connection
    head = connection.server_state.responses.page_head(
        status, _GUARDS | dict(headers), len(body), exchange.keep_alive
    )
    exchange.data = head if exchange.is_head else head + body
    connection.replied(exchange)
