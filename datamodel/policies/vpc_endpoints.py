"""VPC endpoints: further listeners of routers, each with an id and a policy that only narrows."""

import json
from dataclasses import dataclass
from typing import Annotated, Any

import msgspec

from datamodel.policies.documents import Policy, parse_policy
from datamodel.policies.grammar import MalformedPolicy, PolicyKind


@dataclass(frozen=True, slots=True)
class VpcEndpoint:
    """An endpoint at the address `listen`. Without a policy it narrows nothing."""

    id: str
    vpc_id: str
    listen: str
    policy: Policy | None


class _Written(msgspec.Struct, forbid_unknown_fields=True):
    VpcEndpointId: Annotated[str, msgspec.Meta(pattern=r"^vpce-[\w-]{1,64}\Z")]
    VpcId: Annotated[str, msgspec.Meta(pattern=r"^vpc-[\w-]{1,64}\Z")]
    Listen: str
    PolicyDocument: dict[str, Any] | str | None = None


def _without_repeats(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(members := dict(pairs)) < len(pairs):
        raise ValueError("an object has a member twice")
    return members


def read_vpc_endpoints(data: bytes) -> list[VpcEndpoint]:
    """Return the endpoints in a JSON file, in any encoding that JSON has. Raises `ValueError`."""
    found = []
    for each in msgspec.convert(
        json.loads(data, object_pairs_hook=_without_repeats), list[_Written]
    ):
        text = (
            json.dumps(each.PolicyDocument)
            if isinstance(each.PolicyDocument, dict)
            else each.PolicyDocument
        )
        try:
            policy = None if text is None else parse_policy(text, PolicyKind.RESOURCE)
        except MalformedPolicy as error:
            raise ValueError(f"the policy of {each.VpcEndpointId}: {error.message}") from None
        found.append(VpcEndpoint(each.VpcEndpointId, each.VpcId, each.Listen, policy))
    return found
