"""Keeps foreign web pages away from every service of a router, unless the router checks signatures.

Each HTTP request passes here before it is routed, so a service needs no guard of its own.
`runtime.process.web_pages` has the rules.
"""

import logging
from collections.abc import Callable
from math import inf
from typing import Final

from msgspec import json

from catalog.access_rows import AuthMode
from router.transports.http_exchange import Exchange
from router.transports.responses import JSON
from router.transports.screening import Screen
from runtime.process.web_pages import WebPages

log = logging.getLogger(__name__)

LOG_INTERVAL_S: Final = 10.0


class OriginCheck:
    """The check of one HTTP server."""

    def __init__(self, pages: WebPages, screen: Screen, now: Callable[[], float]) -> None:
        self._pages, self._screen, self._now = pages, screen, now
        self._logged_at = -inf

    def refuses(self, exchange: Exchange) -> bool:
        """Answer a request that may not enter, and return whether it is one."""
        access = self._screen.access_for(exchange)
        is_known = access is None or access.mode_known.is_set()
        if is_known and access is not None and access.mode is AuthMode.ENFORCE:
            return False
        reason = self._pages.refusal(exchange.method, exchange.url, exchange.header)
        if not reason:
            return False
        exchange.content_type, exchange.cors = JSON, False
        exchange.is_head = exchange.method == b"HEAD"
        if not is_known:  # the cluster may turn out to check signatures
            exchange.reply(503, b"")
            return True
        exchange.reply(403, json.encode({"__type": "AccessDeniedException", "message": reason}))
        # A browser hides the answer from the page, so a developer finds the reason only in the log.
        if self._now() >= self._logged_at + LOG_INTERVAL_S:
            self._logged_at = self._now()
            log.warning("a request may come from a foreign web page", extra={"reason": reason})
        return True
