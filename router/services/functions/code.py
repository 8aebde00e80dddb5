"""Hands the code of a function or a layer to the acting admin, which checks and stores it."""

from base64 import b64decode
from typing import Final

from catalog.triggers.rows import Code, Members
from datamodel.policies.prefixes import S3_ARN
from router.access.authorisation import require
from router.services.functions.admin_calls import ask_admin
from router.services.functions.calls import LambdaCall
from runtime.triggers.calls import PrepareCode
from services.triggers.errors import InvalidValue
from services.triggers.functions import REMOTE_ARN, refuse_unsupported

UPLOAD_S: Final = 60.0
"""The extra time that the admin gets to download, check and store a zip file of up to 50 MB."""


async def prepare(call: LambdaCall, source: Members, runtime: str = "") -> Code:
    """Return the code that a request names, once it is stored. A layer and an image have no `runtime`."""
    refuse_unsupported(source)
    uri, bucket, key = (source.get(name, "") for name in ("ImageUri", "S3Bucket", "S3Key"))
    if sum(map(bool, (uri, bucket and key, source.get("ZipFile")))) != 1:
        raise InvalidValue("Please provide a source for function code.")
    # The admin reaches both with the cluster's credentials.
    if bucket:
        require(call.caller, "s3:GetObject", f"{S3_ARN}{bucket}/{key}")
    if REMOTE_ARN.fullmatch(uri):
        require(call.caller, "lambda:InvokeFunction", uri)
    request = PrepareCode(runtime, uri, b64decode(source.get("ZipFile", "")), bucket, key)
    code = (await ask_admin(call.services, request, UPLOAD_S)).code
    assert code is not None
    return code
