"""Questions about things that cannot be created here, such as passwords, MFA devices and instance profiles.

Terraform and clean-up scripts ask them before they delete a user or a role. The true answer is that there are none.
"""

from collections.abc import Mapping
from typing import Final

from catalog.identities.rows import Role, User
from datamodel.api.query_errors import (
    NoSuchEntity,
)
from router.services.iam.calls import Handler, IamCall, Result

_RESULT_NAMES: Final = {
    "ListMFADevices": "MFADevices",
    "ListSSHPublicKeys": "SSHPublicKeys",
    "ListServiceSpecificCredentials": "ServiceSpecificCredentials",
    "ListSigningCertificates": "Certificates",
}


def _list_other_credentials(call: IamCall) -> Result:
    call.user_or_root()
    return {_RESULT_NAMES[call.action]: [], "IsTruncated": False}


def _list_for_account(call: IamCall) -> Result:
    call.authorise("*")
    return {call.action.removeprefix("List"): [], "IsTruncated": False}


def _list_instance_profiles(call: IamCall) -> Result:
    call.target(Role)
    return {"InstanceProfiles": [], "IsTruncated": False}


def _find_login_profile(call: IamCall) -> None:
    raise NoSuchEntity(f"Login Profile for User {call.target(User).name} cannot be found.")


HANDLERS: Final[Mapping[str, Handler]] = {
    "ListMFADevices": _list_other_credentials,
    "ListSSHPublicKeys": _list_other_credentials,
    "ListServiceSpecificCredentials": _list_other_credentials,
    "ListSigningCertificates": _list_other_credentials,
    "ListAccountAliases": _list_for_account,
    "ListInstanceProfiles": _list_for_account,
    "ListVirtualMFADevices": _list_for_account,
    "ListInstanceProfilesForRole": _list_instance_profiles,
    "GetLoginProfile": _find_login_profile,
    "DeleteLoginProfile": _find_login_profile,
}
