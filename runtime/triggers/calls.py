"""The requests that a router sends to the acting admin, because only admins run functions and reach other services.

The router has already authorised its caller. If the cluster has a keyring, the router encrypts the request with it,
which proves to the admin that the request comes from a router.
"""

from typing import Final, TypeAlias

from msgspec import Struct

from catalog.triggers.rows import Code

SEAL_CONTEXT: Final = b"trigger call"


class CheckDestination(Struct, tag=True):
    """Refuse a service, such as `sqs`, that the admin's settings do not reach."""

    service: str


class PrepareCode(Struct, tag=True):
    """Refuse code that the admin would not run, store a zip file, and answer with `Reply.code`.

    A layer's zip file has no `runtime`.
    """

    runtime: str
    uri: str = ""
    zip_file: bytes = b""
    bucket: str = ""
    key: str = ""


class Invoke(Struct, tag=True):
    """Call a function, and answer with `Reply.payload`.

    Attributes:
        function: Its name, with `:NUMBER` for a published version.
        qualifier: The version or alias that the caller has named; empty for none.
    """

    function: str
    payload: bytes
    qualifier: str = ""


Request: TypeAlias = CheckDestination | PrepareCode | Invoke


class Envelope(Struct):
    """A `Request` in MessagePack, sealed or not."""

    cluster_id: str
    request: bytes
    is_sealed: bool


class Reply(Struct):
    """The answer to a `Request`.

    Attributes:
        status: 200, or the HTTP status of a refusal, whose text is `message`.
        has_failed: Whether `payload` describes an error of the function.
        log: The end of what the function has printed.
    """

    status: int = 200
    message: str = ""
    code: Code | None = None
    payload: bytes = b""
    has_failed: bool = False
    log: bytes = b""
