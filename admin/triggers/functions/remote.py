"""Functions that run elsewhere: behind a URL, or at another Lambda."""

import re
import ssl
from fnmatch import fnmatchcase
from typing import Final
from urllib.parse import quote, urlsplit

from admin.triggers.aws import ANSWER_BYTES_MAX, AwsServices, cause_of
from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.errors import RequestTooLarge
from admin.triggers.functions.emulators import LONGEST_CALL_S, Emulators
from admin.triggers.functions.results import Result, error_in, failure, timed_out, too_large
from catalog.triggers.rows import FunctionRow
from runtime.http.aws_client import AwsCall
from runtime.http.client import (
    AnswerTooLarge,
    BadAnswer,
    ConnectTimeout,
    HttpRequest,
    HttpResponse,
)
from runtime.settings.addresses import format_address, is_loopback
from runtime.settings.triggers import parse_hosts

EMULATOR_PATH: Final = "/2015-03-31/functions/function/invocations"
"""Where Lambda's Runtime Interface Emulator, which AWS's base images have, takes events."""

_JSON: Final = {"content-type": "application/json"}
_GATEWAY_STATUSES: Final = (408, 502, 503, 504)
"""What an ingress or a load balancer answers for a server that it cannot reach, or for a slow request."""
_URL: Final = re.compile(
    r"https?://(?:[\w.-]{1,253}|\[[0-9a-fA-F:.]+\])(?::\d{1,5})?(?:/[!\"$-~]{0,2000})?", re.ASCII
)


def allowed_url(uri: str, hosts: str) -> str:
    """Return where the events for an `ImageUri` go. Raises `TriggerError` unless `--function-hosts` allows that."""
    try:
        if not _URL.fullmatch(uri):
            raise ValueError
        url = urlsplit(uri)
        address = format_address(
            url.hostname or "", url.port or (443 if url.scheme == "https" else 80)
        )
    except ValueError:
        raise TriggerError(
            "Quorate starts no containers: ImageUri is the http:// or https:// URL of a function that runs, "
            "without a user, or the ARN of a function at another Lambda"
        ) from None
    names = address, address.rpartition(":")[0]
    patterns = [each.replace("[", "[[]") for each in parse_hosts(hosts)]
    if not is_loopback(url.hostname or "") and not any(
        fnmatchcase(name, each) for name in names for each in patterns
    ):
        raise TriggerError(
            f"Functions may not be at {address}: start the admins with --function-hosts {address}"
        )
    return uri if url.path else uri + EMULATOR_PATH


def _result_of(answer: HttpResponse, *, may_be_emulator: bool) -> Result:
    """Return the result of a call that has reached its function."""
    if "x-amz-function-error" in answer.headers:
        return Result(answer.body, error_in(answer.body) or "The function has failed")
    if not answer.is_success:
        return failure(
            "Http.Error", f"status {answer.status} {answer.body[:200].decode(errors='replace')}"
        )
    if not may_be_emulator or "x-amz-executed-version" in answer.headers:
        return Result(answer.body)
    # The emulator answers 200 without a header, whatever has happened.
    if answer.body.startswith(b"Task timed out after"):
        return failure("Sandbox.Timedout", answer.body[:200].decode(errors="replace"))
    return Result(answer.body, error_in(answer.body))


def _check_reached(answer: HttpResponse, *, is_emulator: bool) -> None:
    """Raise `TriggerError` if an answer says that the function has not got the event."""
    status = answer.status
    if answer.is_success or "x-amz-function-error" in answer.headers or error_in(answer.body):
        return
    if status == 413:
        raise RequestTooLarge("The event is too large for the function's server (status 413)")
    if status == 429 or (is_emulator and (status, answer.body) == (400, b"")):
        raise TriggerError(f"The function is busy (status {status})")
    # The emulator itself answers an empty 502 when the runtime fails to start. Unlike a proxy, it has no name.
    is_runtimes_failure = (status, answer.body) == (502, b"") and "server" not in answer.headers
    if is_emulator and is_runtimes_failure:
        return
    if status in _GATEWAY_STATUSES or (is_emulator and status == 404):
        raise TriggerError(f"The function cannot be reached (status {status})")


class HttpInvoker:
    """Posts events to a URL. Except at an emulator, it has connections that no other function uses."""

    def __init__(self, context: TriggerContext, row: FunctionRow, emulators: Emulators) -> None:
        self._url = allowed_url(row.code.uri, context.options.hosts)
        self._timeout_s: int = row.settings["Timeout"]
        self._http = context.platform.new_http()
        self._is_emulator = self._url.endswith(EMULATOR_PATH)
        self._send = emulators.send if self._is_emulator else self._http.send

    async def invoke(self, event: bytes, request_id: str, arn: str) -> Result:
        """See `Invoker`."""
        del arn
        request = HttpRequest(
            method="POST",
            url=self._url,
            headers=_JSON | {"x-amzn-requestid": request_id},
            body=event,
            timeout_s=self._timeout_s,
            answer_bytes_max=ANSWER_BYTES_MAX,
        )
        try:
            answer = await self._send(request)
        except ConnectTimeout:
            raise TriggerError("The function cannot be reached (no connection in time)") from None
        except TimeoutError:
            return timed_out(self._timeout_s)
        except AnswerTooLarge:
            return too_large()
        except (BadAnswer, ConnectionResetError, BrokenPipeError, ssl.SSLEOFError) as error:
            # An emulator survives the crash of its function. So if it hangs up, the event is not to blame.
            if self._is_emulator:
                raise TriggerError(
                    f"The function's emulator has hung up ({cause_of(error)})"
                ) from None
            return failure("Http.Error", f"no whole answer ({cause_of(error)})")
        except (OSError, ValueError) as error:
            raise TriggerError(f"The function cannot be reached ({cause_of(error)})") from None
        _check_reached(answer, is_emulator=self._is_emulator)
        return _result_of(answer, may_be_emulator=self._url.endswith("/invocations"))

    def close(self) -> None:
        """See `Invoker`."""
        self._http.close()


class LambdaInvoker:
    """Calls Invoke at the endpoint of another Lambda.

    The function there has a `Timeout` of its own, and goes on if its caller hangs up. So a call waits for as long
    as any function can take.
    """

    def __init__(self, context: TriggerContext, row: FunctionRow) -> None:
        self._arn = row.code.uri
        self._aws = AwsServices(context)

    async def invoke(self, event: bytes, request_id: str, arn: str) -> Result:
        """See `Invoker`."""
        del request_id, arn
        path = f"/2015-03-31/functions/{quote(self._arn)}/invocations"
        return _result_of(
            await self._aws.send(self._arn, AwsCall("lambda", _JSON, event), path, LONGEST_CALL_S),
            may_be_emulator=False,
        )

    def close(self) -> None:
        """See `Invoker`."""
        self._aws.close()
