"""The table of the services at a router's endpoint. Whatever tells services apart reads it.

Every router imports this file at its start, so it imports no handler and no service model. Inside a router an
operation is named with its service's prefix, as in `IAM.CreateUser`; those of DynamoDB and its streams have none.
docs/understand/adding-a-service.md shows how to add a row.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from datamodel.api import identity_requests, lambda_routes
from datamodel.api.operations import SCALING_PREFIX, STREAM_OPERATIONS
from datamodel.protocols.aws_json import JSON_1_0, JSON_1_1, AwsJson
from datamodel.protocols.base import WireProtocol
from datamodel.protocols.query import Query
from services.cloudwatch import names as cloudwatch


@dataclass(frozen=True)
class Audit:
    """What the audit trail records of a service. By default that is every call, with its parameters.

    Attributes:
        event_source: The `eventSource` of its events. Empty for a service that AWS does not have; of such a service
            only refusals and the calls that a handler marks are recorded.
        data_operations: These are recorded only if they are refused, as CloudTrail does by default.
        records_answers: Whether the answers to changes are recorded. Of XML only identifiers are.
        parameters: For some operations, the only parameters that are recorded.
        anonymous_parameters: The only parameters that are recorded of an unidentified caller. None means all.
    """

    event_source: str
    data_operations: tuple[str, ...] = ()
    records_answers: bool = False
    parameters: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    anonymous_parameters: tuple[str, ...] | None = None


@dataclass(frozen=True, eq=False)
class AwsService:
    """A row of the table.

    Attributes:
        prefix: Precedes the names of its operations in metrics, logs and the dispatcher. It ends with a dot.
        signing_name: The service in the scope of a signature.
        protocols: They recognise its requests and write its errors. The first is the default.
        audit: What the audit trail records.
        implementation: `module:class` of its `Implementation`, which is imported with its first request. Empty for
            DynamoDB and its streams, which the dispatcher executes itself.
    """

    prefix: str
    signing_name: str
    protocols: tuple[WireProtocol, ...]
    audit: Audit
    implementation: str = ""

    @property
    def has_query_errors(self) -> bool:
        """Whether clients see its errors under the codes of the query protocol."""
        return any(isinstance(protocol, Query) for protocol in self.protocols)

    def protocol_for(self, content_type: bytes) -> WireProtocol:
        """Return the protocol whose answers have this content type, or else the default."""
        fitting = (each for each in self.protocols if each.content_type == content_type)
        return next(fitting, self.protocols[0])


DYNAMODB: Final = AwsService(
    prefix="",
    signing_name="dynamodb",
    protocols=(AwsJson(JSON_1_0, "DynamoDB_20120810"),),
    audit=Audit("dynamodb.amazonaws.com", records_answers=True),
)
STREAMS: Final = AwsService(
    prefix="",
    signing_name="dynamodb",
    protocols=(AwsJson(JSON_1_0, "DynamoDBStreams_20120810"),),
    audit=DYNAMODB.audit,
)
AUTO_SCALING: Final = AwsService(
    prefix=SCALING_PREFIX,
    signing_name="application-autoscaling",
    protocols=(AwsJson(JSON_1_1, "AnyScaleFrontendService"),),
    audit=Audit("autoscaling.amazonaws.com", records_answers=True),
    implementation="router.services.scaling.service:AutoScaling",
)
CLOUDWATCH: Final = AwsService(
    prefix=cloudwatch.PREFIX,
    signing_name="monitoring",
    protocols=cloudwatch.PROTOCOLS,
    audit=Audit(
        "monitoring.amazonaws.com",
        data_operations=cloudwatch.DATA_OPERATIONS,
        parameters={"PutMetricData": ("Namespace",)},
    ),
    implementation="router.services.cloudwatch.service:CloudWatch",
)
STS: Final = AwsService(
    prefix="STS.",
    signing_name="sts",
    protocols=(identity_requests.STS.protocol,),
    audit=Audit(
        "sts.amazonaws.com",
        records_answers=True,
        anonymous_parameters=("RoleArn", "RoleSessionName"),
    ),
    implementation="router.services.sts.service:Sts",
)
IAM: Final = AwsService(
    prefix="IAM.",
    signing_name="iam",
    protocols=(identity_requests.IAM.protocol,),
    audit=Audit("iam.amazonaws.com", records_answers=True),
    implementation="router.services.iam.service:Iam",
)
_KEY_USE: Final = ("KeyId", "KeyArn", "EncryptionContext")
KMS: Final = AwsService(
    prefix="KMS.",
    signing_name="kms",
    protocols=(AwsJson(JSON_1_1, "TrentService"),),
    audit=Audit(
        "kms.amazonaws.com",
        parameters={
            "Encrypt": _KEY_USE,
            "Decrypt": _KEY_USE,
            "ReEncrypt": tuple(
                side + each for side in ("Source", "Destination") for each in _KEY_USE
            ),
        },
    ),
    implementation="router.services.kms.service:Kms",
)
_OF_FUNCTION: Final = (
    "FunctionName",
    "Role",
    "Runtime",
    "Handler",
    "PackageType",
    "Timeout",
    "Layers",
    "Publish",
    "Tags",
)
LAMBDA: Final = AwsService(
    prefix="Lambda.",
    signing_name="lambda",
    protocols=(lambda_routes.PROTOCOL,),
    audit=Audit(
        "lambda.amazonaws.com",
        data_operations=("Invoke",),
        # Code, variables and URLs may hold secrets.
        parameters=dict.fromkeys(
            ("CreateFunction", "UpdateFunctionCode", "UpdateFunctionConfiguration"), _OF_FUNCTION
        )
        | {"PublishLayerVersion": ("LayerName", "CompatibleRuntimes", "CompatibleArchitectures")},
    ),
    implementation="router.services.functions.service:Lambda",
)
LOGS: Final = AwsService(
    prefix="Logs.",
    signing_name="logs",
    protocols=(AwsJson(JSON_1_1, "Logs_20140328"),),
    audit=Audit("logs.amazonaws.com", data_operations=("FilterLogEvents",)),
    implementation="router.services.functions.logs:Logs",
)
DAX: Final = AwsService(
    prefix="DAX.",
    signing_name="dax",
    protocols=(AwsJson(JSON_1_1, "AmazonDAXV3"),),
    audit=Audit("dax.amazonaws.com", records_answers=True),
    implementation="router.services.dax:Dax",
)
CONSOLE: Final = AwsService(
    prefix="Console.",
    signing_name="dynamodb",
    protocols=(AwsJson(JSON_1_0),),  # without a target: only the paths under /console lead here
    audit=Audit("", records_answers=True),
    implementation="router.services.console.service:Console",
)

SERVICES: Final = (
    DYNAMODB,
    STREAMS,
    AUTO_SCALING,
    CLOUDWATCH,
    STS,
    IAM,
    KMS,
    LAMBDA,
    LOGS,
    DAX,
    CONSOLE,
)
"""A request belongs to the first service whose protocol recognises it."""

_BY_PREFIX: Final = {service.prefix: service for service in SERVICES if service.prefix}


def service_of(operation: str) -> AwsService | None:
    """Return the service that the name of an operation belongs to, whether or not it has such an operation."""
    if "." not in operation:
        return STREAMS if operation in STREAM_OPERATIONS else DYNAMODB
    return _BY_PREFIX.get(operation[: operation.index(".") + 1])
