"""The operations on tags."""

from collections.abc import Mapping
from typing import Final

from catalog.identities.rows import Entity, ManagedPolicy, OidcProvider, Role, User
from catalog.identities.tags import with_tags, without_tags
from router.services.iam.calls import Handler, IamCall, Result, for_kinds
from router.services.iam.descriptions import (
    tag_list,
)
from router.services.iam.pages import page

_TAGGED: Final = (User, Role, ManagedPolicy, OidcProvider)


def _tag(call: IamCall, kind: type[Entity]) -> None:
    call.put(with_tags(call.target(kind), call.parameters["Tags"]))


def _untag(call: IamCall, kind: type[Entity]) -> None:
    call.put(without_tags(call.target(kind), call.parameters["TagKeys"]))


def _list_tags(call: IamCall, kind: type[Entity]) -> Result:
    tags, more = page(call, tag_list(call.target(kind)), lambda tag: tag["Key"])
    return {"Tags": tags, **more}


HANDLERS: Final[Mapping[str, Handler]] = {
    **for_kinds("Tag{}", _tag, *_TAGGED),
    **for_kinds("Untag{}", _untag, *_TAGGED),
    **for_kinds("List{}Tags", _list_tags, *_TAGGED),
}
