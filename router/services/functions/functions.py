"""The operations on functions, and on tags."""

from base64 import b64encode
from dataclasses import replace
from typing import Final

from catalog.triggers.rows import LATEST, Code, FunctionRow, MappingRow, Members
from router.access.authorisation import require
from router.services.functions.admin_calls import ask_admin
from router.services.functions.calls import PAGE_ROWS, LambdaCall
from router.services.functions.code import prepare
from router.services.functions.layers import with_layers
from router.services.functions.versions import delete_version, page_of_versions, publish
from runtime.cluster.catalog import remove
from runtime.triggers.calls import Invoke
from runtime.triggers.roles import LAMBDA
from services.triggers.errors import Conflict, InvalidValue, StaleRevision
from services.triggers.functions import (
    FUNCTIONS_MAX,
    Reference,
    describe_function,
    function_settings,
)
from services.triggers.layers import check_layers
from services.triggers.requests import checked_tags
from services.triggers.versions import chosen

NAME_LENGTH_MAX: Final = 64
"""AWS's limit for a function's name."""


def _pass_role(call: LambdaCall, row: FunctionRow) -> None:
    require(call.caller, "iam:PassRole", row.settings["Role"], {"iam:passedtoservice": LAMBDA})
    call.check_role(row)


async def _with_code(call: LambdaCall, row: FunctionRow, source: Members) -> FunctionRow:
    if bool(source.get("ImageUri")) != (row.settings["PackageType"] == "Image"):
        raise InvalidValue("Please provide ImageUri if, and only if, PackageType is Image.")
    return replace(row, code=await prepare(call, source, row.settings.get("Runtime", "")))


async def _accept(call: LambdaCall, row: FunctionRow) -> tuple[FunctionRow, FunctionRow]:
    """Check a new or changed function, and publish a version if the request asks for that.

    Returns:
        The function to store, and the function or version that the answer describes.
    """
    check_layers(row)
    return await publish(call, row) if call.request.get("Publish") else (row, row)


async def _create_function(call: LambdaCall) -> Members:
    request, functions = call.request, call.view.rows(FunctionRow)
    name, qualifier = call.account.reference(request["FunctionName"])
    call.require(call.account.arn("function", name))
    if qualifier not in ("", LATEST):
        raise InvalidValue("A new function's name has no version or alias")
    if len(name) > NAME_LENGTH_MAX:
        raise InvalidValue(f"A function's name has at most {NAME_LENGTH_MAX} characters")
    tags = checked_tags(request.get("Tags", {}))
    row = FunctionRow(name, function_settings(request), Code(""), call.new_id(), call.now_ms, tags)
    _pass_role(call, row)
    if name in functions:
        raise Conflict(f"Function already exist: {name}")
    if len(functions) >= FUNCTIONS_MAX:
        raise InvalidValue(f"A cluster can have at most {FUNCTIONS_MAX} functions")
    row = await _with_code(call, with_layers(call, row), request["Code"])
    row, shown = await _accept(call, row)
    call.add(row)
    return describe_function(shown, call.account)


def _revised(call: LambdaCall) -> FunctionRow:
    row = call.function()
    if call.request.get("RevisionId", row.revision) != row.revision:
        raise StaleRevision
    settings = function_settings(call.request, row.settings)
    return replace(row, settings=settings, revision=call.new_id(), modified_ms=call.now_ms)


async def _update_configuration(call: LambdaCall) -> Members:
    row = _revised(call)
    if "Role" in call.request:
        _pass_role(call, row)
    row, _ = await _accept(call, with_layers(call, row))
    call.change(row)
    return describe_function(row, call.account)


async def _update_code(call: LambdaCall) -> Members:
    row = await _with_code(call, _revised(call), call.request)
    if call.request.get("DryRun"):
        check_layers(row)
        return describe_function(row, call.account)
    row, shown = await _accept(call, row)
    call.change(row)
    return describe_function(shown, call.account, "" if shown is row else shown.version_name)


async def _get_function(call: LambdaCall) -> Members:
    row, qualifier = call.qualified()
    version = call.shares(row, qualifier)[0].function
    uri = version.code.uri
    image = {"RepositoryType": "ECR", "ImageUri": uri, "ResolvedImageUri": uri}
    return {
        "Configuration": describe_function(version, call.account, qualifier),
        "Code": image if uri else {"RepositoryType": "S3"},
        "Tags": row.tags or None,
        "Concurrency": None
        if row.concurrency is None
        else {"ReservedConcurrentExecutions": row.concurrency},
    }


async def _get_configuration(call: LambdaCall) -> Members:
    row, qualifier = call.qualified()
    return describe_function(call.shares(row, qualifier)[0].function, call.account, qualifier)


async def _get_code_signing(call: LambdaCall) -> Members:
    return {"FunctionName": call.function().name}


async def _list_functions(call: LambdaCall) -> Members:
    call.require()
    rows = call.view.rows(FunctionRow)
    if call.request.get("FunctionVersion") == "ALL":
        return page_of_versions(call, "Functions", list(rows.values()))
    return call.page("Functions", rows, lambda row: describe_function(row, call.account), PAGE_ROWS)


async def _delete_function(call: LambdaCall) -> None:
    row, qualifier = call.qualified()
    if qualifier:
        delete_version(call, row, qualifier)
    else:
        call.writes.append(remove(row))


async def _set_concurrency(call: LambdaCall) -> Members:
    calls = call.request.get("ReservedConcurrentExecutions")
    call.change(call.function(), concurrency=calls)
    return {"ReservedConcurrentExecutions": calls}


async def _get_concurrency(call: LambdaCall) -> Members:
    return {"ReservedConcurrentExecutions": call.function().concurrency}


async def _invoke(call: LambdaCall) -> bytes:
    (row, qualifier), context = call.qualified(), call.caller.context
    version = chosen(call.shares(row, qualifier), call.services.random_bytes)
    if call.request.get("InvocationType") == "Event":
        raise InvalidValue("Quorate does not support asynchronous invocations")
    if call.request.get("InvocationType") == "DryRun":
        call.caller.status = 204
        return b""
    function = Reference(row.name, version.version_name).as_stored
    reply = await ask_admin(
        call.services,
        Invoke(function, call.caller.body or b"{}", qualifier),
        version.settings["Timeout"],
    )
    context.add_answer_header(b"X-Amz-Executed-Version", version.version_name.encode())
    if reply.has_failed:
        context.add_answer_header(b"X-Amz-Function-Error", b"Unhandled")
    if call.request.get("LogType") == "Tail":
        context.add_answer_header(b"X-Amz-Log-Result", b64encode(reply.log))
    return reply.payload


def _tagged(call: LambdaCall) -> FunctionRow | MappingRow:
    _, is_mapping, uuid = call.request["Resource"].partition(
        call.account.arn("event-source-mapping", "")
    )
    if is_mapping:
        return call.mapping(uuid)
    row, qualifier = call.qualified("Resource")
    if qualifier not in ("", LATEST):
        raise InvalidValue(
            "Tags on function aliases and versions are not supported. Please specify a function ARN."
        )
    return row


async def _list_tags(call: LambdaCall) -> Members:
    return {"Tags": _tagged(call).tags}


async def _change_tags(call: LambdaCall) -> None:
    row = _tagged(call)
    kept = {
        key: value for key, value in row.tags.items() if key not in call.request.get("TagKeys", ())
    }
    call.change(row, tags=checked_tags(kept | call.request.get("Tags", {})))


OPERATIONS: Final = {
    "CreateFunction": _create_function,
    "UpdateFunctionConfiguration": _update_configuration,
    "UpdateFunctionCode": _update_code,
    "GetFunction": _get_function,
    "GetFunctionConfiguration": _get_configuration,
    "GetFunctionCodeSigningConfig": _get_code_signing,
    "ListFunctions": _list_functions,
    "DeleteFunction": _delete_function,
    "PutFunctionConcurrency": _set_concurrency,
    "DeleteFunctionConcurrency": _set_concurrency,
    "GetFunctionConcurrency": _get_concurrency,
    "Invoke": _invoke,
    "ListTags": _list_tags,
    "TagResource": _change_tags,
    "UntagResource": _change_tags,
}
