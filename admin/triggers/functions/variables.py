"""The environment variables of a function's process, apart from its credentials."""

import os
from pathlib import Path
from typing import Final

from admin.triggers.context import TriggerContext
from admin.triggers.functions.runtimes import CLIENTS, PROVIDED
from admin.triggers.sandbox.interface import Files
from catalog.triggers.rows import FunctionRow
from services.triggers.functions import LOG_GROUP_PREFIX, variables_of

_PASSED_ENDPOINTS: Final = ("kinesis", "s3", "sns", "sqs")


def variables_for(context: TriggerContext, row: FunctionRow, files: Files) -> dict[str, str]:
    """Return a process's variables. Of the admin's own, only PATH, NODE_PATH and endpoints are among them."""
    options, own = context.options, variables_of(row.settings)
    # With this variable, AWS's clients would ask for several calls at a time.
    own.pop("AWS_LAMBDA_MAX_CONCURRENCY", None)
    endpoints = {
        f"AWS_ENDPOINT_URL_{each.upper()}": options.endpoint(each) for each in _PASSED_ENDPOINTS
    }
    search_paths: dict[str, list[str | Path | None]] = {
        "PATH": [options.environment.get("PATH", os.defpath), files.opt / "bin"],
        "LD_LIBRARY_PATH": [files.task, files.task / "lib", files.opt / "lib"],
        "NODE_PATH": [options.environment.get("NODE_PATH")],  # clients/start.mjs adds the rest
    }
    # On AWS a function's own search path replaces Lambda's. Here it only comes first: it names AWS's folders.
    joined = {
        name: os.pathsep.join(str(each) for each in (own.get(name), *folders) if each)
        for name, folders in search_paths.items()
    }
    return {
        "HOME": str(files.tmp),
        "TMPDIR": str(files.tmp),
        "LANG": "C.UTF-8",
        "TZ": "UTC",
        "PYTHONUNBUFFERED": "1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_XRAY_CONTEXT_MISSING": "LOG_ERROR",
        "AWS_ENDPOINT_URL": options.own_endpoint(),
        **{name: url for name, url in endpoints.items() if url and "@" not in url},
        **own,
        **{name: folders for name, folders in joined.items() if folders},
        **_of_logging(row),
        **_reserved(context, row, files),
    }


def _of_logging(row: FunctionRow) -> dict[str, str]:
    config = row.settings.get("LoggingConfig", {})
    if config.get("LogFormat") != "JSON":
        return {}
    return {
        "AWS_LAMBDA_LOG_FORMAT": "JSON",
        "AWS_LAMBDA_LOG_LEVEL": config.get("ApplicationLogLevel", "INFO"),
    }


def _reserved(context: TriggerContext, row: FunctionRow, files: Files) -> dict[str, str]:
    runtime = row.settings["Runtime"]
    return {
        **({} if runtime.startswith(PROVIDED) else {"AWS_EXECUTION_ENV": f"AWS_Lambda_{runtime}"}),
        "AWS_REGION": context.account.region,
        "AWS_DEFAULT_REGION": context.account.region,
        "AWS_LAMBDA_FUNCTION_NAME": row.name,
        "AWS_LAMBDA_FUNCTION_VERSION": row.version_name,
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": str(row.settings["MemorySize"]),
        "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
        "AWS_LAMBDA_LOG_GROUP_NAME": LOG_GROUP_PREFIX + row.name,
        "AWS_LAMBDA_LOG_STREAM_NAME": context.admin.name,
        "LAMBDA_RUNTIME_DIR": str(CLIENTS),
        "LAMBDA_TASK_ROOT": str(files.task),
        "QUORATE_LAYERS_ROOT": str(files.opt),
        "_HANDLER": row.settings["Handler"],
    }


def trace_id_for(context: TriggerContext, row: FunctionRow) -> str:
    """Return a new X-Ray trace header for a call, which the client puts into _X_AMZN_TRACE_ID.

    Quorate runs no X-Ray daemon, so a call is sampled only if its function has active tracing and names a daemon.
    """
    settings, digits = row.settings, context.platform.random_bytes(20).hex()
    is_active = settings.get("TracingConfig", {}).get("Mode") == "Active"
    is_sampled = is_active and "AWS_XRAY_DAEMON_ADDRESS" in variables_of(settings)
    root = f"1-{int(context.wall_clock()):08x}-{digits[:24]}"
    return f"Root={root};Parent={digits[24:]};Sampled={is_sampled:d}"
