"""What a function's execution role allows. Routers check that at each change, and admins before each batch."""

from collections.abc import Callable
from typing import Final

from catalog.identities.permissions import trusts_service
from catalog.identities.rows import Role
from catalog.identities.sessions import Session, session_principal
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.stream_parts import newest_table_id
from catalog.triggers.rows import FunctionRow, MappingRow
from datamodel.policies.documents import Policy
from datamodel.policies.evaluation import evaluate
from datamodel.policies.global_keys import Circumstances
from datamodel.policies.principals import Principal
from runtime.access.identities import Identities
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.key_gate import key_refusal
from runtime.encryption.key_permissions import KeyPermissions, customer_key_of
from services.triggers.errors import InvalidValue
from services.triggers.functions import Account
from services.triggers.mappings import KAFKA_SCHEME, service_of, source_arn, topic_arn

LAMBDA: Final = "lambda.amazonaws.com"
SESSION_S: Final = 12 * 3600
"""The lifetime of the credentials in a function's process. It is the longest session that IAM gives a role."""
WRITING: Final = {
    "sqs": "sqs:SendMessage",
    "sns": "sns:Publish",
    "s3": "s3:PutObject",
    "kinesis": "kinesis:PutRecords",
    "kafka": "kafka-cluster:WriteData",
}
"""The action that sending to a destination needs, by service. The call itself uses the cluster's credentials."""


class ExecutionRoles:
    """Judges by one process's copy of the catalog. A refusal is an `InvalidValue` with Lambda's text."""

    def __init__(
        self,
        view: CatalogView,
        identities: Identities,
        account: Account,
        wall_clock: Callable[[], float],
    ) -> None:
        self._view, self._identities = view, identities
        self._key_permissions = KeyPermissions(view, *account)
        self._account, self._wall_clock = account, wall_clock

    def session(self, function: FunctionRow) -> Session:
        """Return a new session of a function's role, which must exist and trust Lambda."""
        arn, now_s = function.settings["Role"], int(self._wall_clock())
        role = self._identities.directory.by_arn(Role, arn)
        source = self._account.arn("function", function.name)
        if role is None or not trusts_service(role, arn, LAMBDA, self._account.account_id, source):
            raise InvalidValue("The role defined for the function cannot be assumed by Lambda.")
        return Session(
            owner_id=role.id,
            issued_s=now_s,
            expires_s=now_s + SESSION_S,
            name=function.name,
            revision=self._identities.revision,
        )

    def check_mapping(self, function: FunctionRow, mapping: MappingRow) -> None:
        """Require that the role may read and decrypt the stream, and write to the destination for failures."""
        principal = session_principal(self._identities.directory, self.session(function), "")
        assert principal is not None, "the role exists"
        circumstances = Circumstances("", True, LAMBDA, *self._account, self._wall_clock())

        def allows(action: str, resource: str, policy: Policy | None = None) -> bool:
            return evaluate(principal, action, resource, circumstances.get, policy).is_allowed

        stream = source_arn(mapping, self._account)
        table_id = newest_table_id(mapping.table_id, mapping.label, self._view.streams)
        row = self._view.rows(ResourcePolicyRow).get(policy_row_name(table_id, mapping.label))
        for action in ("GetRecords", "GetShardIterator", "DescribeStream"):
            if not allows(f"dynamodb:{action}", stream, None if row is None else row.policy):
                raise InvalidValue(
                    f"Cannot access stream {stream}. Please ensure the role can perform the GetRecords, "
                    "GetShardIterator, DescribeStream, and ListStreams Actions on your stream in IAM."
                )
        self._check_key(principal, mapping, circumstances)
        if resource := mapping.settings.on_failure:
            service = service_of(resource)
            if service == "kafka":
                resource = topic_arn(resource.removeprefix(KAFKA_SCHEME), *self._account)
            if not allows(
                WRITING[service],
                f"{resource}/aws/lambda/{mapping.id}/" if service == "s3" else resource,
            ):
                raise InvalidValue(
                    "The provided execution role does not have permissions to call "
                    f"{WRITING[service].partition(':')[2]} on {service.upper()}"
                )

    def _check_key(
        self, principal: Principal, mapping: MappingRow, circumstances: Circumstances
    ) -> None:
        """Require `kms:Decrypt` on the key of the mapping's table. A locked table stops the mapping anyway."""
        key = customer_key_of(self._view, mapping.table_id)
        if key is None or key_refusal(self._view, mapping.table_id):
            return
        denial = self._key_permissions.denial(principal, key, mapping.table_name, circumstances.get)
        if denial:
            raise InvalidValue(
                f"Cannot access stream {source_arn(mapping, self._account)}. {denial}"
            )
