"""The operations on aliases of KMS keys. A change needs its permission on the alias and on each key."""

from typing import Final

from catalog.kms.rows import ALIASES_MAX, KmsAlias, KmsKey
from datamodel.errors import ValidationError
from router.services.kms.calls import KmsCall
from services.kms.condition_keys import KmsConditionKeys
from services.kms.directory import ALIAS_PREFIX
from services.kms.errors import AlreadyExists, InvalidAliasName, LimitExceeded
from services.kms.requests import Members

ALIASES_PER_KEY_MAX: Final = 50
"""Maximum aliases of one key. It is AWS's default quota."""


def _name(call: KmsCall) -> str:
    name: str = call.request["AliasName"]
    if not name.startswith(ALIAS_PREFIX):
        raise ValidationError(
            'Alias must start with the prefix "alias/". '
            "Please see https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html"
        )
    call.require(call.directory.arn(name))
    return name


def _existing(call: KmsCall) -> KmsAlias:
    alias = call.directory.alias(_name(call))
    key = call.directory.key(alias.key_id)
    call.require_on(KmsConditionKeys(call.directory, call.request, key))
    return alias


def _target(call: KmsCall, name: str) -> KmsKey:
    key = call.directory.changeable(call.key("TargetKeyId"))
    if sum(each.name != name for each in call.directory.aliases_of(key)) >= ALIASES_PER_KEY_MAX:
        raise LimitExceeded(f"A key can have at most {ALIASES_PER_KEY_MAX} aliases")
    call.change(key)  # so that two calls cannot both take its last place
    return key


def _create_alias(call: KmsCall) -> None:
    name = _name(call)
    if name == ALIAS_PREFIX or ":" in name or name.startswith("alias/aws/"):
        raise InvalidAliasName("An alias needs a name without a colon, and alias/aws/ is reserved")
    key = _target(call, name)
    if name in call.directory.aliases:
        raise AlreadyExists(f"An alias with the name {call.directory.arn(name)} already exists")
    if len(call.directory.aliases) >= ALIASES_MAX:
        raise LimitExceeded(f"A cluster can have at most {ALIASES_MAX} aliases")
    call.add(KmsAlias(name, key.key_id, call.now_ms, call.now_ms))


def _update_alias(call: KmsCall) -> None:
    alias = _existing(call)
    call.change(alias, key_id=_target(call, alias.name).key_id, updated_ms=call.now_ms)


def _delete_alias(call: KmsCall) -> None:
    call.remove(_existing(call))


def _list_aliases(call: KmsCall) -> Members:
    call.require()
    directory, aliases = call.directory, call.directory.aliases
    if "KeyId" in call.request:
        key = directory.key(call.request["KeyId"])
        aliases = {each.name: each for each in directory.aliases_of(key)}

    def describe(alias: KmsAlias) -> Members:
        return {
            "AliasName": alias.name,
            "AliasArn": directory.arn(alias.name),
            "TargetKeyId": alias.key_id,
            "CreationDate": alias.created_ms / 1000,
            "LastUpdatedDate": alias.updated_ms / 1000,
        }

    return call.page("Aliases", aliases, describe)


OPERATIONS: Final = {
    "CreateAlias": _create_alias,
    "UpdateAlias": _update_alias,
    "DeleteAlias": _delete_alias,
    "ListAliases": _list_aliases,
}
