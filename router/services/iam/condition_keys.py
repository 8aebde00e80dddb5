"""The condition keys of IAM's own actions, as AWS's service authorization reference lists them."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from catalog.identities.rows import Entity, Identity
from datamodel.policies.variables import ContextValue, tag_value

_KNOWS_BOUNDARY: Final = frozenset(
    {
        *(
            pattern.format(noun)
            for noun in ("User", "Role")
            for pattern in (
                "Attach{}Policy",
                "Detach{}Policy",
                "Put{}Policy",
                "Delete{}Policy",
                "Delete{}PermissionsBoundary",
            )
        ),
        *("DeleteRole", "GetRole", "UpdateAssumeRolePolicy", "UpdateRole", "UpdateRoleDescription"),
    }
)
"""The actions for which `iam:PermissionsBoundary` is the boundary that the identity has already."""


class ConditionKeys(Mapping[str, ContextValue]):
    """The keys of one call on one entity, by lower-case name."""

    def __init__(self, action: str, parameters: Mapping[str, Any], entity: Entity | None) -> None:
        requested = {tag["Key"]: tag["Value"] for tag in parameters.get("Tags", ())}
        self._tags = {
            "aws:requesttag": requested,
            "aws:resourcetag": {} if entity is None else entity.tags,
            "iam:resourcetag": entity.tags if isinstance(entity, Identity) else {},
        }
        self._keys: dict[str, ContextValue] = {
            "aws:tagkeys": tuple(parameters.get("TagKeys", requested)) or None,
            "iam:permissionsboundary": parameters.get("PermissionsBoundary"),
        }
        if action.startswith(("Attach", "Detach")):
            self._keys["iam:policyarn"] = parameters["PolicyArn"]
        if isinstance(entity, Identity) and action in _KNOWS_BOUNDARY:
            self._keys["iam:permissionsboundary"] = entity.boundary

    def __getitem__(self, key: str) -> ContextValue:
        tags = self._tags.get(key.partition("/")[0])
        return self._keys[key] if tags is None else tag_value(tags, key)

    def __iter__(self) -> Iterator[str]:
        yield from self._keys
        for prefix, tags in self._tags.items():
            yield from (f"{prefix}/{name.lower()}" for name in tags)

    def __len__(self) -> int:
        return len(self._keys) + sum(map(len, self._tags.values()))
