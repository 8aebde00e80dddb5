"""The requests of DAX's control API. A member has the same type in every operation, so one class has them all."""

from typing import Annotated, Any, Final, Literal, TypeAlias

import msgspec
from msgspec import Meta

from datamodel.errors import DynamoDBError

_Text: TypeAlias = Annotated[str, Meta(max_length=1024)]
_Texts: TypeAlias = Annotated[list[_Text], Meta(max_length=50)]
_Count: TypeAlias = Annotated[int, Meta(ge=1, le=11)]
BODY_BYTES_MAX: Final = 64 << 10
"""The largest request of the control API. Its requests hold only names, tags and short texts."""


class DaxFault(DynamoDBError):
    """An error of the control API."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        vars(self)["code"] = code


def invalid(message: str) -> DaxFault:
    """Return the error for a wrong member."""
    return DaxFault("InvalidParameterValueException", message)


class _Tag(msgspec.Struct):
    Key: Annotated[str, Meta(min_length=1, max_length=128)]
    Value: Annotated[str, Meta(max_length=256)] = ""


class _Parameter(msgspec.Struct):
    ParameterName: _Text
    ParameterValue: _Text


class _Encryption(msgspec.Struct):
    Enabled: bool


class Request(msgspec.Struct, omit_defaults=True):
    """A request of any operation."""

    AvailabilityZones: _Texts = []
    ClusterEndpointEncryptionType: Literal["NONE", "TLS"] = "NONE"
    ClusterName: _Text = ""
    ClusterNames: _Texts = []
    Description: _Text | None = None
    Duration: Annotated[int, Meta(ge=0, le=1 << 31)] = 24 * 60
    EndTime: float | None = None
    IamRoleArn: _Text = ""
    MaxResults: Annotated[int, Meta(ge=1, le=100)] = 100
    NetworkType: Literal["ipv4", "ipv6", "dual_stack"] = "ipv4"
    NewReplicationFactor: _Count = 0
    NextToken: _Text = ""
    NodeId: _Text = ""
    NodeIdsToRemove: _Texts = []
    NodeType: _Text = ""
    NotificationTopicArn: _Text | None = None
    NotificationTopicStatus: _Text | None = None
    ParameterGroupName: _Text = ""
    ParameterGroupNames: _Texts = []
    ParameterNameValues: list[_Parameter] = []
    PreferredMaintenanceWindow: _Text | None = None
    ReplicationFactor: _Count = 0
    ResourceName: _Text = ""
    SSESpecification: _Encryption | None = None
    SecurityGroupIds: _Texts | None = None
    Source: _Text = ""
    SourceName: _Text = ""
    SourceType: _Text = ""
    StartTime: float | None = None
    SubnetGroupName: _Text = ""
    SubnetGroupNames: _Texts = []
    SubnetIds: _Texts = []
    TagKeys: _Texts = []
    Tags: list[_Tag] = []

    def require(self, *members: str) -> None:
        """Refuse the request if it lacks one of these members."""
        for member in members:
            if not getattr(self, member):
                raise invalid(f"The parameter {member} must be provided.")


def decode_request(body: bytes) -> Request:
    """Return a request, with its names in lower case. Raises `DaxFault`."""
    if len(body) > BODY_BYTES_MAX:
        raise invalid(f"The request is longer than {BODY_BYTES_MAX} bytes.")
    try:
        members = msgspec.json.decode(body, type=dict[str, Any])
        request = msgspec.convert(
            {name: each for name, each in members.items() if each is not None}, Request
        )
    except (ValueError, RecursionError) as error:
        raise invalid(str(error)[:200]) from None
    for member in ("ClusterName", "ParameterGroupName", "SubnetGroupName"):
        setattr(request, member, getattr(request, member).lower())
        setattr(request, f"{member}s", [name.lower() for name in getattr(request, f"{member}s")])
    return request
