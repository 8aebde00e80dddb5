"""One attempt to notify a topic: a POST to a webhook, or a signed Publish to an endpoint of SNS.

It follows no redirect and uses no proxy, so it reaches the operator's address and no other.
"""

import ssl
from base64 import b64encode
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from os import stat
from typing import Final
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

import msgspec

from admin.control.alarms.context import ActionFailed
from catalog.alarms.rows import ActionRow
from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.http.aws_client import AwsClient, error_code, sns_publish
from runtime.http.client import (
    AnswerTooLarge,
    HttpClient,
    HttpRequest,
    HttpResponse,
    HungUp,
    NotHttp,
)
from runtime.objects.s3_service import key_of_profile
from runtime.objects.store import StoreRefused
from runtime.settings.alarm_topics import Receiver
from runtime.trust import https_context
from services.alarms import attempts
from services.alarms.wording import time_text

ANSWER_BYTES_MAX: Final = 64 << 10
"""Maximum bytes of an answer that are read."""


async def notify(
    http: HttpClient, receiver: Receiver, wall_clock: Callable[[], float], action: ActionRow
) -> None:
    """Make the open attempt of an action.

    Raises:
        ActionFailed: The receiver did not answer with a status of 2xx.
        TimeoutError: The receiver did not answer in time.
    """
    try:
        request = await _request_to(receiver)
        if receiver.credentials:
            answer = await _publish(AwsClient(http, wall_clock), request, receiver, action)
        else:
            headers, body = _notification(action, urlsplit(receiver.url))
            answer = await http.send(
                replace(request, headers={**headers, **request.headers}, body=body)
            )
    except (HungUp, AnswerTooLarge) as error:
        if error.partial is None:
            raise ActionFailed(
                "The receiver hung up without an answer. It may have arrived."
            ) from None
        answer = error.partial  # its status is enough
    except TimeoutError:
        raise
    except ssl.SSLCertVerificationError:
        raise ActionFailed("The receiver's certificate is not trusted.") from None
    except (OSError, UnicodeError) as error:
        raise ActionFailed(f"The connection failed: {type(error).__name__}.") from None
    except NotHttp:
        raise ActionFailed("The receiver does not answer in HTTP.") from None
    if not answer.is_success:
        code = f" ({found})" if receiver.credentials and (found := error_code(answer)) else ""
        raise ActionFailed(f"The receiver answered with status {answer.status}{code}.")


def _attributes(action: ActionRow) -> dict[str, tuple[str, str]]:
    """Return the message attributes' types and values by name. SNS makes its own ids, so ours is one of them."""
    return {
        "Quorate.MessageId": ("String", action.message_id),
        "Quorate.Attempt": ("Number", str(action.attempts)),
        "Quorate.Repeat": ("String", "true" if action.attempts > 1 else "false"),
    }


def _notification(action: ActionRow, url: SplitResult) -> tuple[dict[str, str], bytes]:
    attributes = _attributes(action)
    headers = {
        "content-type": "text/plain; charset=UTF-8",
        "x-amz-sns-message-type": "Notification",
        "x-amz-sns-message-id": action.message_id,
        "x-amz-sns-topic-arn": action.arn,
        "x-quorate-attempt": attributes["Quorate.Attempt"][1],
        "x-quorate-repeat": attributes["Quorate.Repeat"][1],
    }
    if url.username is not None:
        pair = unquote_to_bytes(f"{url.username}:{url.password or ''}")
        headers["authorization"] = f"Basic {b64encode(pair).decode()}"
    body = {
        "Type": "Notification",
        "MessageId": action.message_id,
        "TopicArn": action.arn,
        "Subject": action.subject,
        "Message": action.message,
        "Timestamp": time_text(action.created_ms).replace("+0000", "Z"),
        "MessageAttributes": {
            name: {"Type": kind, "Value": value} for name, (kind, value) in attributes.items()
        },
    }
    return headers, msgspec.json.encode(body)


async def _publish(
    client: AwsClient, request: HttpRequest, receiver: Receiver, action: ActionRow
) -> HttpResponse:
    try:
        # It may have been rotated.
        key = await MOUNTED_FILES.run(key_of_profile, receiver.credentials, receiver.profile)
    except (StoreRefused, TimeoutError):
        raise ActionFailed("The file with the credentials for SNS cannot be used.") from None
    topic = receiver.topic or action.arn
    call = sns_publish(topic, action.message, action.subject, _attributes(action))
    return await client.send(call, request, topic.split(":")[3], key)


@lru_cache(maxsize=16)
def _trust(ca: str, _changed_ns: int) -> ssl.SSLContext:
    return https_context(ca)


async def _request_to(receiver: Receiver) -> HttpRequest:
    """Return a POST to the receiver that has no content yet."""
    ca, is_https = receiver.ca, urlsplit(receiver.url).scheme == "https"
    tls = None
    if is_https:
        tls = await MOUNTED_FILES.run(lambda: _trust(ca, stat(ca).st_mtime_ns if ca else 0))
    return HttpRequest(
        method="POST",
        url=receiver.url,
        # A kept connection that the receiver closes just then would cost an attempt and mark a repeat.
        headers={"user-agent": "Quorate", "connection": "close"},
        timeout_s=attempts.TIMEOUT_S,
        answer_bytes_max=ANSWER_BYTES_MAX,
        tls=tls,
        reads_success_body=False,
    )
