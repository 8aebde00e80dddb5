"""The result of a function's call, and the interface of the classes that make such calls."""

from typing import Any, NamedTuple, Protocol

import msgspec

from services.triggers.requests import PAYLOAD_BYTES_MAX


class Result(NamedTuple):
    """The result of one call.

    Attributes:
        payload: The function's answer. If the call has failed, it describes the error in JSON.
        error: The error as one text; empty if the call has succeeded.
        log: What the function has printed.
    """

    payload: bytes
    error: str = ""
    log: bytes = b""


class Invoker(Protocol):
    """Calls one revision of a function."""

    async def invoke(self, event: bytes, request_id: str, arn: str) -> Result:
        """Call the function, version or alias `arn`.

        Raises `TriggerError` if the function has not got the event.
        """

    def close(self) -> None:
        """Free the invoker's processes and connections. No call may be under way."""


class _Error(msgspec.Struct, rename="camel"):
    """The members of an answer that describe an error, and those that show that it is a mapping's normal answer."""

    error_type: str | None = None
    error_message: Any = None
    batch_item_failures: msgspec.Raw = msgspec.Raw()
    state: msgspec.Raw = msgspec.Raw()


def error_in(payload: bytes) -> str:
    """Return the error that an answer describes as Lambda's runtimes do; empty if it is anything else.

    AWS's runtimes always give a type. A custom one may give only a message.
    """
    try:
        error = msgspec.json.decode(payload, type=_Error)
    except (ValueError, RecursionError):
        return ""
    if error.error_type is not None:
        return f"{error.error_type}: {error.error_message or ''}"
    is_success = not error.error_message or error.batch_item_failures or error.state
    return "" if is_success else str(error.error_message)


def failure(kind: str, message: str) -> Result:
    """Return a failure that the function could not describe itself."""
    return Result(
        msgspec.json.encode({"errorType": kind, "errorMessage": message}), f"{kind}: {message}"
    )


def timed_out(seconds: int) -> Result:
    """Return the failure of a call that has passed its time limit."""
    return failure("Sandbox.Timedout", f"Task timed out after {seconds}.00 seconds")


def too_large() -> Result:
    """Return the failure of a call whose answer is too large."""
    return failure(
        "Function.ResponseSizeTooLarge",
        f"Response payload size exceeded maximum allowed payload size ({PAYLOAD_BYTES_MAX} bytes).",
    )
