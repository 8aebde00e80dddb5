"""The shell commands that findings offer: those of the AWS CLI, and `quorate`'s own.

Every value is quoted, and is joined to its flag by `=` because names may begin with a dash.
"""

import json
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from catalog.scaling.targets import NAMESPACE, Place
from services.advice.replay import TARGET_PERCENT

UNKNOWN_ENDPOINT: Final = '"${QUORATE_ENDPOINT:?set it to the URL of the cluster}"'
"""Without an endpoint the AWS CLI would act on AWS itself. The shell refuses this while the variable is empty."""


@dataclass(frozen=True, slots=True)
class Commands:
    """Writes commands that reach one cluster.

    Attributes:
        region: The cluster's region.
        endpoint_url: Where its clients connect; empty if that is not known.
        admin_flags: The flags with which `quorate` finds an admin.
    """

    region: str
    endpoint_url: str = ""
    admin_flags: Sequence[str] = ()

    def quorate(self, *words: str, name: str = "") -> str:
        """Return a `quorate` command that calls an admin, about a table if one is named."""
        named = ("--", name) if name.startswith("-") else (name,) if name else ()
        return shlex.join(("quorate", *words, *self.admin_flags, *named))

    def aws(self, service: str, operation: str, **flags: Any) -> str:
        """A command of the AWS CLI. Lists and dictionaries are written as JSON; empty text is left out."""
        words = [
            f"--{flag.replace('_', '-')}={shlex.quote(_text(value))}"
            for flag, value in flags.items()
            if value != ""
        ]
        endpoint = shlex.quote(self.endpoint_url) if self.endpoint_url else UNKNOWN_ENDPOINT
        where = f"--endpoint-url={endpoint} --region={shlex.quote(self.region)}"
        return " ".join(("aws", service, operation, *words, where))

    def update_table(self, table_name: str, **flags: Any) -> str:
        """Return an `update-table` command."""
        return self.aws("dynamodb", "update-table", table_name=table_name, **flags)

    def update_index(self, table_name: str, index_name: str, **members: Any) -> str:
        """Return an `update-table` command for one global index, with members as the API names them."""
        updates = [{"Update": {"IndexName": index_name, **members}}]
        return self.update_table(table_name, global_secondary_index_updates=updates)

    def bounds(self, place: Place, least: int, most: int) -> str:
        """Return the command that registers a scalable target, or changes its bounds."""
        return self._scaling(
            "register-scalable-target", place, min_capacity=least, max_capacity=most
        )

    def policy(self, place: Place) -> str:
        """Return the command that gives a scalable target the usual policy."""
        metric = f"DynamoDB{place.side.capitalize()}CapacityUtilization"
        return self._scaling(
            "put-scaling-policy",
            place,
            policy_name=f"{place.side}s",
            policy_type="TargetTrackingScaling",
            target_tracking_scaling_policy_configuration={
                "TargetValue": TARGET_PERCENT,
                "PredefinedMetricSpecification": {"PredefinedMetricType": metric},
            },
        )

    def _scaling(self, operation: str, place: Place, **flags: Any) -> str:
        return self.aws(
            "application-autoscaling",
            operation,
            service_namespace=NAMESPACE,
            resource_id=place.resource_id,
            scalable_dimension=place.dimension,
            **flags,
        )


def throughput(read_units: int, write_units: int) -> dict[str, int]:
    """The member `ProvisionedThroughput`."""
    return {"ReadCapacityUnits": read_units, "WriteCapacityUnits": write_units}


def in_turn(commands: Sequence[str]) -> str:
    """Join commands into one that stops at the first failure."""
    return " &&\n".join(commands)


def _text(value: Any) -> str:
    is_json = isinstance(value, dict | list)
    return json.dumps(value, separators=(",", ":")) if is_json else str(value)
