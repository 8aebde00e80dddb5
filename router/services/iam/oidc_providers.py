"""OpenID Connect providers. Registering one does not contact it."""

import re
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from catalog.identities.rows import OidcProvider
from catalog.identities.rules import check_quota
from datamodel.api.query_errors import (
    InvalidInput,
    InvalidParameter,
    NoSuchEntity,
)
from datamodel.formatting import iso_time
from router.services.iam.calls import Handler, IamCall, Result
from router.services.iam.descriptions import (
    tag_list,
)

THUMBPRINTS_MAX: Final = 5

_URL: Final = re.compile(
    r"https://(?:[\w.-]+|\[[0-9a-fA-F:.]+\])(?::[0-9]{1,5})?(?:/[\w.~%+=,:@/-]*)?", re.ASCII
)
"""The form of an issuer's URL, which has no user, query or fragment."""


def _create(call: IamCall) -> Result:
    url = call.parameters["Url"]
    if not _URL.fullmatch(url):
        raise InvalidParameter("Invalid Open ID Connect Provider URL")
    provider = call.authorise_new(OidcProvider, url.removeprefix("https://"))
    provider = _with_client_ids(provider, call.parameters.get("ClientIDList", []))
    call.put(replace(provider, thumbprints=_thumbprints(call)))
    return {
        "OpenIDConnectProviderArn": call.directory.arn(provider),
        "Tags": tag_list(provider) or None,
    }


def _get(call: IamCall) -> Result:
    provider = call.target(OidcProvider)
    return {
        "Url": provider.name,
        "ClientIDList": provider.client_ids,
        "ThumbprintList": provider.thumbprints,
        "CreateDate": iso_time(provider.created_s),
        "Tags": tag_list(provider),
    }


def _list(call: IamCall) -> Result:
    call.authorise(call.directory.arn_for(OidcProvider, "*"))
    arns = sorted(map(call.directory.arn, call.directory.all(OidcProvider)))
    return {"OpenIDConnectProviderList": [{"Arn": arn} for arn in arns]}


def _delete(call: IamCall) -> None:
    provider = call.find_target(OidcProvider)
    if provider is None:
        arn = call.parameters["OpenIDConnectProviderArn"]
        raise NoSuchEntity(f"OpenId connect Provider {arn} cannot be found.")
    call.draft.delete(provider)


def _add_client_id(call: IamCall) -> None:
    provider = call.target(OidcProvider)
    call.put(_with_client_ids(provider, [*provider.client_ids, call.parameters["ClientID"]]))


def _remove_client_id(call: IamCall) -> None:
    provider, removed = call.target(OidcProvider), call.parameters["ClientID"]
    call.put(_with_client_ids(provider, [each for each in provider.client_ids if each != removed]))


def _update_thumbprints(call: IamCall) -> None:
    provider = call.target(OidcProvider)
    call.put(replace(provider, thumbprints=_thumbprints(call)))


def _with_client_ids(provider: OidcProvider, client_ids: list[str]) -> OidcProvider:
    distinct = tuple(dict.fromkeys(client_ids))
    check_quota("ClientIdsPerOpenIdConnectProvider", len(distinct))
    return replace(provider, client_ids=distinct)


def _thumbprints(call: IamCall) -> tuple[str, ...]:
    thumbprints = tuple(call.parameters.get("ThumbprintList", ()))
    if len(thumbprints) > THUMBPRINTS_MAX:
        raise InvalidInput(f"Thumbprint list must contain fewer than {THUMBPRINTS_MAX} entries.")
    return thumbprints


HANDLERS: Final[Mapping[str, Handler]] = {
    "CreateOpenIDConnectProvider": _create,
    "GetOpenIDConnectProvider": _get,
    "ListOpenIDConnectProviders": _list,
    "DeleteOpenIDConnectProvider": _delete,
    "AddClientIDToOpenIDConnectProvider": _add_client_id,
    "RemoveClientIDFromOpenIDConnectProvider": _remove_client_id,
    "UpdateOpenIDConnectProviderThumbprint": _update_thumbprints,
}
