"""The main program of a Python function's process; `process.py` has its protocol.

It may run on another Python than Quorate's, so it imports only the standard library, and suits Python 3.9.
"""

import importlib
import json
import logging
import os
import socket
import sys
import time
import traceback
from decimal import Decimal
from typing import Any

_now = time.monotonic  # noqa: TID251 - a process of its own


class Context:
    """The second argument of a handler."""

    client_context = identity = tenant_id = None

    def __init__(self, request_id: str, timeout_s: str) -> None:
        self.aws_request_id = request_id
        self.function_name = os.environ["AWS_LAMBDA_FUNCTION_NAME"]
        self.function_version = os.environ["AWS_LAMBDA_FUNCTION_VERSION"]
        self.invoked_function_arn = os.environ["_FUNCTION_ARN"]
        self.memory_limit_in_mb = os.environ["AWS_LAMBDA_FUNCTION_MEMORY_SIZE"]
        self.log_group_name = os.environ["AWS_LAMBDA_LOG_GROUP_NAME"]
        self.log_stream_name = os.environ["AWS_LAMBDA_LOG_STREAM_NAME"]
        self._deadline = _now() + int(timeout_s)

    def get_remaining_time_in_millis(self) -> int:
        """Return the time until the call is broken off."""
        return max(int((self._deadline - _now()) * 1000), 0)


def _number(value: object) -> float:
    if not isinstance(value, Decimal):
        raise TypeError(
            f"Unable to marshal response: {type(value).__name__} is not JSON serializable"
        )
    return int(value) if value == value.to_integral_value() else float(value)


def _describe(error: Exception, kind: str = "") -> bytes:
    traceback.print_exc()
    trace = traceback.format_tb(error.__traceback__)[1:]
    return json.dumps(
        {"errorMessage": str(error), "errorType": kind or type(error).__name__, "stackTrace": trace}
    ).encode()


def main() -> None:
    """Load the handler, and serve calls until the socket closes."""
    admin = socket.socket(fileno=3)
    admin.set_inheritable(False)
    sys.path[0] = os.getcwd()
    logging.basicConfig(format="[%(levelname)s]\t%(message)s")
    module, _, name = os.environ["_HANDLER"].rpartition(".")
    try:
        handler: Any = getattr(importlib.import_module(module.replace("/", ".")), name)
    except Exception as error:  # noqa: BLE001 - the function's own
        admin.sendall(
            b"!%b\n"
            % _describe(
                error, "Runtime.ImportModuleError" if isinstance(error, ImportError) else ""
            )
        )
        return
    admin.sendall(b"+\n")
    with admin.makefile("rb") as lines:
        for head in lines:
            try:
                result = handler(json.loads(next(lines)), Context(*head.decode().split()))
                answer = b"+" + json.dumps(result, default=_number).encode()
            except Exception as error:  # noqa: BLE001 - the function's own
                answer = b"-" + _describe(error)
            admin.sendall(answer + b"\n")


if __name__ == "__main__":
    main()
