"""Access keys. Only the root user can reach its own keys: it does so by naming no user."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from catalog.identities.ids import new_key_id, new_secret
from catalog.identities.rows import ROOT_ID, AccessKey, KeyUse, User
from catalog.identities.rules import check_quota
from datamodel.api.query_errors import (
    InvalidInput,
    NoSuchEntity,
)
from datamodel.errors import AccessDeniedError
from datamodel.formatting import iso_time
from datamodel.policies.principals import PrincipalKind
from router.services.iam.calls import Handler, IamCall, Result
from router.services.iam.pages import page


def _create(call: IamCall) -> Result:
    user = call.user_or_root()
    check_quota("AccessKeysPerUser", len(call.directory.keys_of(_id_of(user))) + 1)
    key = AccessKey(id=new_key_id(call.random_bytes), user_id=_id_of(user), created_s=call.now_s)
    secret = new_secret(call.random_bytes)
    call.draft.put_key(key, secret)
    return {"AccessKey": _metadata(key, user) | {"SecretAccessKey": secret}}


def _list(call: IamCall) -> Result:
    user = call.user_or_root()
    keys, more = page(call, call.directory.keys_of(_id_of(user)), lambda key: key.id)
    return {"AccessKeyMetadata": [_metadata(key, user) for key in keys], **more}


def _update(call: IamCall) -> None:
    key, status = _target_key(call), call.parameters["Status"]
    if status not in ("Active", "Inactive"):
        raise InvalidInput("The status of an access key must be Active or Inactive.")
    call.put(replace(key, is_active=status == "Active"))


def _delete(call: IamCall) -> None:
    call.draft.delete(_target_key(call))


def _get_last_used(call: IamCall) -> Result:
    directory, key_id = call.directory, call.parameters["AccessKeyId"]
    key = directory.row(AccessKey, key_id)
    user = None if key is None else directory.row(User, key.user_id)
    resource = directory.arn_for(User, "") if user is None else directory.arn(user)
    call.authorise(resource, user, shown_as=f"access key {key_id}")
    if key is None or (user is None and call.principal.kind is not PrincipalKind.ROOT):
        raise AccessDeniedError(
            f"User: {call.principal.arn} is not authorized to perform iam:GetAccessKeyLastUsed "
            f"on resource: access key {key_id}"
        )
    last = {"ServiceName": "N/A", "Region": "N/A"}
    if (use := directory.row(KeyUse, key_id)) is not None:
        last = {
            "LastUsedDate": iso_time(use.used_s),
            "ServiceName": use.service,
            "Region": call.region,
        }
    return {"UserName": None if user is None else user.name, "AccessKeyLastUsed": last}


def _id_of(user: User | None) -> str:
    return ROOT_ID if user is None else user.id


def _target_key(call: IamCall) -> AccessKey:
    user, key_id = call.user_or_root(), call.parameters["AccessKeyId"]
    key = call.directory.row(AccessKey, key_id)
    if key is None or key.user_id != _id_of(user):
        raise NoSuchEntity(f"The Access Key with id {key_id} cannot be found.")
    return key


def _metadata(key: AccessKey, user: User | None) -> Result:
    return {
        "UserName": None if user is None else user.name,
        "AccessKeyId": key.id,
        "Status": "Active" if key.is_active else "Inactive",
        "CreateDate": iso_time(key.created_s),
    }


HANDLERS: Final[Mapping[str, Handler]] = {
    "CreateAccessKey": _create,
    "ListAccessKeys": _list,
    "UpdateAccessKey": _update,
    "DeleteAccessKey": _delete,
    "GetAccessKeyLastUsed": _get_last_used,
}
