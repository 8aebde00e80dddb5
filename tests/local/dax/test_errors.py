"""Each class of errors through AWS's DAX clients: the code that an application sees, and whether they retry."""

import asyncio
import json
from contextlib import closing

import pytest

from services.dax.wire.answers import _OF_DYNAMODB
from tests.local.database import on_loop
from tests.local.dax.test_overload import staged
from tests.support.dax import JavaScriptClient, PythonClient

KEY = {"pk": {"S": "a"}}
REQUESTS = {
    "GetItem": {"TableName": "items", "Key": KEY, "ConsistentRead": True},
    "PutItem": {"TableName": "items", "Item": KEY},
}
NEVER, READS, ALWAYS = (), ("GetItem",), tuple(REQUESTS)

# The status, and what the clients for Python and for JavaScript retry. Python's retries all that has a number of
# DynamoDB's, as it does on AWS.
ERRORS = {
    "ServiceUnavailable": (503, ALWAYS, ALWAYS),
    "InternalServerError": (500, ALWAYS, READS),
    "ReplicatedWriteConflictException": (409, ALWAYS, ALWAYS),
    "ThrottlingException": (400, ALWAYS, ALWAYS),
    "ProvisionedThroughputExceededException": (400, ALWAYS, ALWAYS),
    "RequestLimitExceeded": (400, ALWAYS, ALWAYS),
    "LimitExceededException": (400, ALWAYS, ALWAYS),
    "TransactionCanceledException": (400, ALWAYS, ALWAYS),
    "TransactionConflictException": (400, ALWAYS, NEVER),
    "TransactionInProgressException": (400, ALWAYS, NEVER),
    "IdempotentParameterMismatchException": (400, ALWAYS, NEVER),
    "ConditionalCheckFailedException": (400, ALWAYS, NEVER),
    "ItemCollectionSizeLimitExceededException": (400, ALWAYS, NEVER),
    "ResourceNotFoundException": (400, ALWAYS, NEVER),
    "ResourceInUseException": (400, ALWAYS, NEVER),
    "ValidationException": (400, ALWAYS, NEVER),
    "SerializationException": (400, ALWAYS, NEVER),
    "AccessDeniedException": (400, ALWAYS, NEVER),
    "InvalidSignatureException": (400, ALWAYS, ALWAYS),
    "ExpiredTokenException": (400, ALWAYS, ALWAYS),
    "UnrecognizedClientException": (400, ALWAYS, ALWAYS),
    "RequestEntityTooLarge": (413, NEVER, NEVER),
}
RENAMED = {
    PythonClient: {
        "InternalServerError": "InternalServerErrorException",
        "RequestLimitExceeded": "RequestLimitExceededException",
        "SerializationException": "ValidationException",
    },
    JavaScriptClient: {
        "InternalServerError": "InternalServerErrorException",
        "SerializationException": "ValidationException",
    },
}


@pytest.mark.parametrize("kind", [PythonClient, JavaScriptClient])
@on_loop
async def test_a_client_names_each_error_and_retries_those_that_may_pass(kind):
    assert ERRORS.keys() >= _OF_DYNAMODB.keys()
    expected, found = {}, {}
    async with staged() as stage:
        client = await asyncio.to_thread(kind, f"dax://127.0.0.1:{stage.port}", retries=1)
        with closing(client):
            for code, (status, by_python, by_javascript) in ERRORS.items():
                stage.answer = status, json.dumps({"__type": f"x#{code}", "message": "m"}).encode()
                retried = by_python if kind is PythonClient else by_javascript
                for operation, request in REQUESTS.items():
                    stage.contexts.clear()
                    outcome = await asyncio.to_thread(client.send, operation, json.dumps(request))
                    found[code, operation] = outcome.code, len(stage.contexts)
                    attempts = 2 if operation in retried else 1
                    expected[code, operation] = RENAMED[kind].get(code, code), attempts
    assert found == expected
