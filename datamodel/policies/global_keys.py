"""The condition keys that every request has, whichever service it calls."""

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from datamodel.formatting import iso_time


class Circumstances(NamedTuple):
    """A request's source, destination and time. An unknown text is empty; `time_s` is in Unix seconds."""

    source_ip: str
    is_secure: bool
    user_agent: str
    region: str
    account_id: str
    time_s: float
    vpc_endpoint_id: str = ""
    vpc_id: str = ""

    def get(self, key: str) -> str | None:
        """Return the value of a lower-case key, or None if it is absent."""
        return (GLOBAL_KEYS[key](self) or None) if key in GLOBAL_KEYS else None


GLOBAL_KEYS: Final[Mapping[str, Callable[[Circumstances], str]]] = {
    "aws:sourceip": lambda of: "" if of.vpc_endpoint_id else of.source_ip,
    "aws:vpcsourceip": lambda of: of.source_ip if of.vpc_endpoint_id else "",
    "aws:sourcevpce": lambda of: of.vpc_endpoint_id,
    "aws:sourcevpc": lambda of: of.vpc_id,
    "aws:securetransport": lambda of: "true" if of.is_secure else "false",
    "aws:useragent": lambda of: of.user_agent,
    "aws:requestedregion": lambda of: of.region,
    "aws:resourceaccount": lambda of: of.account_id,
    "aws:currenttime": lambda of: iso_time(of.time_s),
    "aws:epochtime": lambda of: str(int(of.time_s)),
}
