"""The rules of functions, and how answers describe them."""

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from catalog.triggers.rows import LATEST, FunctionRow, Members
from datamodel.formatting import iso_time_ms
from services.triggers.errors import InvalidValue, NotFound

LOG_GROUP_PREFIX: Final = "/aws/lambda/"
FUNCTIONS_MAX: Final = 1_000
"""The most functions of a cluster. Every router and admin holds them in memory."""
ENVIRONMENT_BYTES_MAX: Final = 4_096
"""AWS's limit for a function's environment variables."""
SETTINGS_BYTES_MAX: Final = 32 << 10
"""The largest configuration of a function.

It bounds the catalog's row, because some members are stored unchecked.
"""
UNPACKED_BYTES_MAX: Final = 250 << 20
"""AWS's limit for the content of a function's zip file together with that of its layers."""
REMOTE_ARN: Final = re.compile(
    r"arn:aws[a-z-]*:lambda:[a-z0-9-]+:\d{12}:function:[\w-]+(:[\w$-]+)?", re.ASCII
)

_REFERENCE: Final = re.compile(
    r"(?P<place>(?:.*?:)??function:)?(?P<name>[\w.-]+)(?::(?P<qualifier>[\w$.-]+))?"
)
_DEFAULTS: Final[Members] = {
    "Description": "",
    "Timeout": 3,
    "MemorySize": 128,
    "PackageType": "Zip",
    "Architectures": ["x86_64"],
    "TracingConfig": {"Mode": "PassThrough"},
    "EphemeralStorage": {"Size": 512},
}
_KEPT: Final = (
    *_DEFAULTS,
    *(
        "Runtime",
        "Role",
        "Handler",
        "Environment",
        "LoggingConfig",
        "VpcConfig",
        "DeadLetterConfig",
    ),
)
_UNSUPPORTED: Final = (
    *("KMSKeyArn", "SourceKMSKeyArn"),
    *("PublishTo", "FileSystemConfigs", "CodeSigningConfigArn", "ImageConfig"),
    *(
        "TenancyConfig",
        "CapacityProviderConfig",
        "DurableConfig",
        "AcceleratorConfig",
        "S3ObjectVersion",
    ),
)
_RESERVED_VARIABLE: Final = re.compile(
    "AWS_(ACCESS_KEY(_ID)?|SECRET_ACCESS_KEY|SESSION_TOKEN|(DEFAULT_)?REGION|EXECUTION_ENV|LAMBDA_FUNCTION_.*)"
    "|LAMBDA_(TASK_ROOT|RUNTIME_DIR)"
)


class Reference(NamedTuple):
    """A function's name, and a version or an alias if one is named."""

    name: str
    qualifier: str = ""

    @property
    def as_stored(self) -> str:
        """The text that admins get."""
        return self.name if self.qualifier in ("", LATEST) else f"{self.name}:{self.qualifier}"


class Account(NamedTuple):
    """The region and the account in Lambda's ARNs."""

    region: str
    account_id: str

    def arn(self, kind: str, name: str, qualifier: str = "") -> str:
        """Return the ARN of a `function`, a `layer` or an `event-source-mapping`, or of a version or an alias."""
        arn = f"arn:aws:lambda:{self.region}:{self.account_id}:{kind}:{name}"
        return f"{arn}:{qualifier}" if qualifier else arn

    def reference(self, text: str) -> Reference:
        """Read a function's name, its ARN or the end of that. Raises `NotFound` for one that cannot exist here."""
        found = _REFERENCE.fullmatch(text)
        if found is None or not self.arn("function", "").endswith(found["place"] or ""):
            raise NotFound(f"Function not found: {text}")
        return Reference(found["name"], found["qualifier"] or "")


def refuse_unsupported(request: Mapping[str, Any]) -> None:
    """Raise `InvalidValue` for a member without whose effect the function would be another one."""
    for name in _UNSUPPORTED:
        if request.get(name):
            raise InvalidValue(f"Quorate does not support {name}")


def function_settings(request: Members, old: Members = _DEFAULTS) -> Members:
    """Return a function's settings after a request. Raises `InvalidValue`."""
    refuse_unsupported(request)
    settings = old | {name: request[name] for name in _KEPT if name in request}
    if settings["PackageType"] == "Zip":
        if not (settings.get("Runtime") and settings.get("Handler")):
            raise InvalidValue(
                "Runtime and Handler are mandatory parameters for functions created with deployment packages."
            )
        if not settings["Runtime"].startswith(("python3", "nodejs", "provided")):
            raise InvalidValue(
                "Quorate runs zip files of Python and Node, and of the `provided` runtimes. "
                f"Give {settings['Runtime']} a URL as ImageUri"
            )
        if not settings["Handler"].isprintable():
            raise InvalidValue("Handler has a control character")
    _check_variables(variables_of(settings))
    if not variables_of(settings):
        settings.pop("Environment", None)
    if len(msgspec.json.encode(settings)) > SETTINGS_BYTES_MAX:
        raise InvalidValue(f"The configuration has more than {SETTINGS_BYTES_MAX} bytes")
    return settings


def variables_of(settings: Members) -> dict[str, str]:
    """Return a function's own environment variables."""
    return dict(settings.get("Environment", {}).get("Variables", {}))


def _check_variables(variables: Mapping[str, str]) -> None:
    unable = (
        "Lambda was unable to configure your environment variables "
        "because the environment variables you have provided"
    )
    if len(msgspec.json.encode(variables)) > ENVIRONMENT_BYTES_MAX:
        raise InvalidValue(f"{unable} exceeded the 4KB limit.")
    if reserved := list(filter(_RESERVED_VARIABLE.fullmatch, variables)):
        raise InvalidValue(
            f"{unable} contains reserved keys that are currently not supported for modification. "
            f"Reserved keys used in this request: {', '.join(reserved)}"
        )
    for name, value in variables.items():
        if not re.fullmatch("[a-zA-Z][a-zA-Z0-9_]*", name) or "\0" in value:
            raise InvalidValue(
                f"{name!r} is no name of a variable, or its value has a null character"
            )


def shown_time(time_ms: int) -> str:
    """Return a time as Lambda writes it."""
    return iso_time_ms(time_ms).replace("Z", "+0000")


def describe_function(row: FunctionRow, account: Account, qualifier: str = "") -> Members:
    """Return the `FunctionConfiguration` of a function or a version. Its ARN ends with `qualifier`."""
    layers = [{"Arn": each.arn, "CodeSize": each.code.size} for each in row.layers]
    logging = {"LogFormat": "Text", "LogGroup": LOG_GROUP_PREFIX + row.name}
    return row.settings | {
        "FunctionName": row.name,
        "FunctionArn": account.arn("function", row.name, qualifier),
        "CodeSize": row.code.size,
        "CodeSha256": row.code.sha256,
        "LastModified": shown_time(row.modified_ms),
        "Version": row.version_name,
        "RevisionId": row.revision,
        "State": "Active",
        "LastUpdateStatus": "Successful",
        "SnapStart": {"ApplyOn": "None", "OptimizationStatus": "Off"},
        "LoggingConfig": logging | row.settings.get("LoggingConfig", {}),
        **({"Layers": layers} if layers else {}),
    }
