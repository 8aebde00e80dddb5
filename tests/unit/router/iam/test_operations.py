"""IAM's answers, errors, quotas and pages. The docs on identities say where the texts come from."""

import re
from urllib.parse import unquote, unquote_plus
from xml.etree import ElementTree

import pytest

from catalog.identities import rules
from catalog.identities.built_in_policies import built_in_policies
from catalog.identities.permissions import trust_policy_of
from catalog.identities.rows import Role
from datamodel.api.generate import input_model_texts
from datamodel.policies.documents import PolicyKind, parse_policy, policy_size
from datamodel.policies.evaluation import evaluate
from tests.unit.router.iam.harness import (
    ADMINISTRATOR,
    ARN,
    NOW,
    READ,
    TRUST,
    Refused,
    allow,
    document,
    tags,
    trusting,
)

NOUNS = ["User", "Group", "Role"]
QUOTA = "409 LimitExceeded: Cannot exceed quota for "


def of_size(size: int, text: str = READ) -> str:
    """A document with so many characters that count, and many that do not."""
    text = text.replace('"Effect"', '"Sid": "", "Effect"')
    return text.replace('""', f'"{"s" * (size - policy_size(text))}"' + " \n" * 500)


@pytest.mark.parametrize(
    ("noun", "prefix"), list(zip(NOUNS, ["AIDA", "AGPA", "AROA"], strict=True))
)
def test_an_identity_is_created_found_in_any_case_and_deleted(iam, noun, prefix):
    made, named = iam.create(noun, "Ada", Path="/a&b/"), {f"{noun}Name": "aDA"}
    assert made["Arn"] == f"{ARN}{noun.lower()}/a&b/Ada"
    assert re.fullmatch(prefix + "[A-Z0-9]{17}", made[f"{noun}Id"])
    assert made["CreateDate"].timestamp() == NOW
    assert made.items() <= iam(f"Get{noun}", **named)[noun].items()
    with pytest.raises(
        Refused, match=f"^409 EntityAlreadyExists: {noun} with name ada already exists.$"
    ):
        iam.create(noun, "ada")
    iam(f"Delete{noun}", **named)
    assert (
        iam.refusal(f"Get{noun}", **named)
        == f"404 NoSuchEntity: The {noun.lower()} with name aDA cannot be found."
    )
    assert iam(f"List{noun}s") == {f"{noun}s": [], "IsTruncated": False}
    assert iam.create(noun, "Ada")[f"{noun}Id"] != made[f"{noun}Id"]


def test_renaming_keeps_keys_and_memberships(iam):
    key_id = iam.user("ada").access_key_id
    iam.create("User", "taken")
    iam.create("Group", "g")
    iam("AddUserToGroup", UserName="ada", GroupName="g")
    assert "EntityAlreadyExists" in iam.refusal("UpdateUser", UserName="ada", NewUserName="TAKEN")
    iam("UpdateUser", UserName="ada", NewUserName="eve", NewPath="/new/")
    iam("UpdateGroup", GroupName="g", NewGroupName="h")
    assert iam.find(key_id).principal.arn == f"{ARN}user/new/eve"
    assert [user["UserName"] for user in iam("GetGroup", GroupName="h")["Users"]] == ["eve"]
    assert [group["GroupName"] for group in iam("ListGroupsForUser", UserName="eve")["Groups"]] == [
        "h"
    ]
    assert "NoSuchEntity" in iam.refusal("GetUser", UserName="ada")


def test_a_user_is_deleted_only_when_nothing_is_left_of_it(iam):
    key_id = iam.user("ada", allow("iam:GetUser")).access_key_id
    iam.create("Group", "g")
    iam("AddUserToGroup", UserName="ada", GroupName="g")
    iam("AttachUserPolicy", UserName="ada", PolicyArn=ADMINISTRATOR)
    assert "must remove users from group first." in iam.refusal("DeleteGroup", GroupName="g")
    for step, action, parameters in (
        ("remove users from group", "RemoveUserFromGroup", {"GroupName": "g"}),
        ("detach all policies", "DetachUserPolicy", {"PolicyArn": ADMINISTRATOR}),
        ("delete policies", "DeleteUserPolicy", {"PolicyName": "OWN"}),
        ("delete access keys", "DeleteAccessKey", {"AccessKeyId": key_id}),
    ):
        assert (
            iam.refusal("DeleteUser", UserName="ada")
            == f"409 DeleteConflict: Cannot delete entity, must {step} first."
        )
        iam(action, UserName="ada", **parameters)
    iam("DeleteUser", UserName="ada")


@pytest.mark.parametrize(("noun", "limit"), list(zip(NOUNS, [2048, 5120, 10240], strict=True)))
def test_inline_policies_come_back_as_given_and_share_one_limit(iam, noun, limit):
    iam.create(noun, "x")
    named, put = {f"{noun}Name": "x"}, f"Put{noun}Policy"
    text = document(allow("dynamodb:*", "arn:aws:dynamodb:*:*:table/a+b%20"))
    iam(put, **named, PolicyName="a", PolicyDocument=text)
    assert unquote_plus(iam(f"Get{noun}Policy", **named, PolicyName="a")["PolicyDocument"]) == text
    assert (
        iam.refusal(put, **named, PolicyName="b", PolicyDocument="{")
        == "400 MalformedPolicyDocument: Syntax errors in policy."
    )
    budget = limit - policy_size(text)
    for name in ("B", "b"):
        iam(put, **named, PolicyName=name, PolicyDocument=of_size(budget))
    assert iam.refusal(put, **named, PolicyName="b", PolicyDocument=of_size(budget + 1)) == (
        f"409 LimitExceeded: Maximum policy size of {limit} bytes exceeded for {noun.lower()} x"
    )
    assert iam(f"List{noun}Policies", **named)["PolicyNames"] == ["a", "b"]
    assert iam.refusal(f"Delete{noun}Policy", **named, PolicyName="c") == (
        f"404 NoSuchEntity: The {noun.lower()} policy with name c cannot be found."
    )


def test_documents_have_size_limits(iam):
    arn = iam.create("Policy", "p", PolicyDocument=of_size(6144))["Arn"]
    assert (
        iam.refusal("CreatePolicyVersion", PolicyArn=arn, PolicyDocument=of_size(6145))
        == f"{QUOTA}PolicySize: 6144"
    )
    padded = READ + "\n" * 130_000
    assert "including the white space" in iam.refusal(
        "CreatePolicyVersion", PolicyArn=arn, PolicyDocument=padded
    )
    iam.create("Role", "r", AssumeRolePolicyDocument=of_size(2048, TRUST))
    assert (
        iam.refusal("UpdateAssumeRolePolicy", RoleName="r", PolicyDocument=of_size(2049, TRUST))
        == f"{QUOTA}ACLSizePerRole: 2048"
    )


@pytest.mark.parametrize("noun", NOUNS)
def test_ten_policies_can_be_attached(iam, noun):
    identity, named = iam.create(noun, "x"), {f"{noun}Name": "x"}
    arns = [iam.create("Policy", f"p{n}", Path=f"/{n % 2}/")["Arn"] for n in range(10)]
    for arn in (*arns, arns[0]):
        iam(f"Attach{noun}Policy", **named, PolicyArn=arn)
    for verb, arn, expected in (
        ("Attach", ADMINISTRATOR, f"{QUOTA}PoliciesPer{noun}: 10"),
        (
            "Attach",
            f"{ARN}policy/p0",
            "404 NoSuchEntity: Policy {} does not exist or is not attachable.",
        ),
        ("Detach", ADMINISTRATOR, "404 NoSuchEntity: Policy {} was not found."),
    ):
        assert iam.refusal(f"{verb}{noun}Policy", **named, PolicyArn=arn) == expected.format(arn)
    attached = iam(f"ListAttached{noun}Policies", **named, PathPrefix="/1/")["AttachedPolicies"]
    assert [each["PolicyArn"] for each in attached] == arns[1::2]
    assert iam("GetPolicy", PolicyArn=arns[0])["Policy"]["AttachmentCount"] == 1
    users = iam("ListEntitiesForPolicy", PolicyArn=arns[0])[f"Policy{noun}s"]
    assert users == [named | {f"{noun}Id": identity[f"{noun}Id"]}]
    assert (
        iam.refusal("DeletePolicy", PolicyArn=arns[0])
        == "409 DeleteConflict: Cannot delete a policy attached to entities."
    )


def test_keys_groups_and_users_have_quotas(iam, monkeypatch):
    iam.user("ada")
    iam("CreateAccessKey", UserName="ada")
    assert iam.refusal("CreateAccessKey", UserName="ada") == f"{QUOTA}AccessKeysPerUser: 2"
    *groups, last = [iam.create("Group", f"g{n}")["GroupName"] for n in range(11)]
    for group in (*groups, "g0"):
        iam("AddUserToGroup", UserName="ada", GroupName=group)
    assert (
        iam.refusal("AddUserToGroup", UserName="ada", GroupName=last) == f"{QUOTA}GroupsPerUser: 10"
    )
    summary = iam("GetAccountSummary")["SummaryMap"]
    assert summary.items() >= {"Users": 1, "Groups": 11, "UsersQuota": 5000}.items()
    monkeypatch.setitem(rules.QUOTAS, "UsersPerAccount", 1)
    assert iam.refusal("CreateUser", UserName="eve") == f"{QUOTA}UsersPerAccount: 1"
    iam("UpdateUser", UserName="ada", NewUserName="eve")


def test_a_policy_has_five_versions_whose_numbers_are_not_reused(iam):
    policy = {"PolicyArn": iam.create("Policy", "p")["Arn"]}
    for number in range(2, 6):
        iam(
            "CreatePolicyVersion",
            **policy,
            PolicyDocument=READ + " " * number,
            SetAsDefault=number == 3,
        )
    assert "can have up to 5 versions" in iam.refusal(
        "CreatePolicyVersion", **policy, PolicyDocument=READ
    )
    assert "more than one version" in iam.refusal("DeletePolicy", **policy)
    assert (
        iam.refusal("DeletePolicyVersion", **policy, VersionId="v3")
        == "409 DeleteConflict: Cannot delete the default version of a policy."
    )
    iam("DeletePolicyVersion", **policy, VersionId="v5")
    iam("CreatePolicyVersion", **policy, PolicyDocument=READ)
    assert iam.refusal("SetDefaultPolicyVersion", **policy, VersionId="v5") == (
        f"404 NoSuchEntity: Policy {ARN}policy/p version v5 does not exist or is not attachable."
    )
    versions = iam("ListPolicyVersions", **policy)["Versions"]
    assert (
        " ".join(each["VersionId"] + "*" * each["IsDefaultVersion"] for each in versions)
        == "v6 v4 v3* v2 v1"
    )
    assert (
        unquote(iam("GetPolicyVersion", **policy, VersionId="v2")["PolicyVersion"]["Document"])
        == READ + "  "
    )


def test_built_in_policies_are_valid_and_cannot_be_changed(iam):
    for policy in built_in_policies().values():
        assert parse_policy(policy.document, PolicyKind.MANAGED).statements
    iam.create("Policy", "AdministratorAccess")
    assert {each["Arn"] for each in iam("ListPolicies", Scope="AWS")["Policies"]} == set(
        built_in_policies()
    )
    assert len(iam("ListPolicies", Scope="Local")["Policies"]) == 1
    for action, more in (
        ("DeletePolicy", {}),
        ("CreatePolicyVersion", {"PolicyDocument": READ}),
        ("TagPolicy", {"Tags": tags(a="b")}),
    ):
        assert "outside your own account" in iam.refusal(action, PolicyArn=ADMINISTRATOR, **more)


@pytest.mark.parametrize("noun", ["User", "Role"])
def test_a_boundary_keeps_its_policy_alive(iam, noun):
    arn, named = iam.create("Policy", "p")["Arn"], {f"{noun}Name": "x"}
    assert (
        iam.create(noun, "x", PermissionsBoundary=arn)["PermissionsBoundary"][
            "PermissionsBoundaryArn"
        ]
        == arn
    )
    (used,) = iam("ListPolicies", OnlyAttached=True)["Policies"]
    assert (used["AttachmentCount"], used["PermissionsBoundaryUsageCount"]) == (0, 1)
    assert "DeleteConflict" in iam.refusal("DeletePolicy", PolicyArn=arn)
    iam(f"Delete{noun}PermissionsBoundary", **named)
    iam("DeletePolicy", PolicyArn=arn)
    assert iam.refusal(f"Put{noun}PermissionsBoundary", **named, PermissionsBoundary=arn) == (
        f"404 NoSuchEntity: Scope ARN: {arn} does not exist or is not attachable."
    )


def test_a_role_keeps_the_settings_that_an_update_leaves_out(iam):
    iam.create("Role", "r", Description="<a>\r\n")
    iam("UpdateRole", RoleName="r", MaxSessionDuration=7200)
    assert iam("GetRole", RoleName="r")["Role"]["Description"] == "<a>\r\n"
    assert iam("UpdateRoleDescription", RoleName="r", Description="")["Role"]["Description"] == ""
    assert iam("GetRole", RoleName="r")["Role"]["MaxSessionDuration"] == 7200


def test_a_trust_policy_names_a_user_by_its_id(iam):
    trust = trusting(f"{ARN}user/ada")
    assert iam.refusal("CreateRole", RoleName="r", AssumeRolePolicyDocument=trust) == (
        f'400 MalformedPolicyDocument: Invalid principal in policy: "AWS":"{ARN}user/ada"'
    )
    first_id = iam.create("User", "ada")["UserId"]
    iam.create("Role", "r", AssumeRolePolicyDocument=trust)
    iam("DeleteUser", UserName="ada")
    namesake = iam.user("ada")

    def is_trusted():
        policy = trust_policy_of(iam.routers[0].identities.directory.get(Role, "r"))
        return evaluate(namesake, "sts:AssumeRole", f"{ARN}role/r", {}.get, policy).is_allowed

    assert first_id in iam("GetRole", RoleName="r")["Role"]["AssumeRolePolicyDocument"]
    assert not is_trusted()
    iam("UpdateAssumeRolePolicy", RoleName="r", PolicyDocument=trust)
    assert is_trusted()


def test_tag_keys_ignore_case_on_identities_but_not_on_policies(iam):
    iam.create("User", "x", Tags=tags(a="1", b="2"))
    iam("TagUser", UserName="x", Tags=tags(A="", größe="東 京"))
    iam("UntagUser", UserName="x", TagKeys=["B", "absent"])
    assert iam("ListUserTags", UserName="x")["Tags"] == tags(A="", größe="東 京")
    for given, expected in (
        (
            tags(c="", C=""),
            "Duplicate tag keys found. Please note that Tag keys are case insensitive.",
        ),
        (
            tags(**{f"k{n}": "" for n in range(49)}),
            "The number of tags has reached the maximum limit.",
        ),
        (tags(**{"AWS:x": ""}), "reserved for system use."),
        (tags(a="!"), r"regular expression pattern: [\p{L}\p{Z}\p{N}_.:/=+\-@]*"),
    ):
        assert iam.refusal("TagUser", UserName="x", Tags=given).endswith(expected)
    arn = iam.create("Policy", "p", Tags=tags(a="1", A="2"))["Arn"]
    iam("UntagPolicy", PolicyArn=arn, TagKeys=["a"])
    assert iam("GetPolicy", PolicyArn=arn)["Policy"]["Tags"] == tags(A="2")


def test_an_oidc_provider(iam):
    create, url = "CreateOpenIDConnectProvider", "https://issuer.invalid:6443/id/A"
    provider = iam(create, Url=url, ClientIDList=["a"])
    assert provider == {"OpenIDConnectProviderArn": f"{ARN}oidc-provider/{url[8:]}"}
    for parameters, expected in (
        ({}, f"Provider with url {url} already exists."),
        ({"Url": "http://issuer.invalid"}, "Invalid Open ID Connect Provider URL"),
        ({"ThumbprintList": ["a" * 40] * 6}, "Thumbprint list must contain fewer than 5 entries."),
        ({"ClientIDList": list(map(str, range(101)))}, "ClientIdsPerOpenIdConnectProvider: 100"),
    ):
        assert iam.refusal(create, **{"Url": url} | parameters).endswith(expected)
    iam("AddClientIDToOpenIDConnectProvider", **provider, ClientID="b")
    iam("RemoveClientIDFromOpenIDConnectProvider", **provider, ClientID="a")
    iam("UpdateOpenIDConnectProviderThumbprint", **provider, ThumbprintList=["c" * 40])
    found = iam("GetOpenIDConnectProvider", **provider)
    assert (found["Url"], found["ClientIDList"], found["ThumbprintList"]) == (
        url[8:],
        ["b"],
        ["c" * 40],
    )
    assert len(iam("ListOpenIDConnectProviders")["OpenIDConnectProviderList"]) == 1
    iam("DeleteOpenIDConnectProvider", **provider)
    assert "Provider not found for arn" in iam.refusal("GetOpenIDConnectProvider", **provider)


def test_authorization_details_hold_all_documents(iam):
    iam.user("ada", allow("dynamodb:GetItem"))
    for noun in ("Group", "Role", "Policy"):
        iam.create(noun, "x")
    iam("AddUserToGroup", UserName="ada", GroupName="x")
    iam("AttachRolePolicy", RoleName="x", PolicyArn=ADMINISTRATOR)
    found = iam("GetAccountAuthorizationDetails")
    (user,), (role,) = found["UserDetailList"], found["RoleDetailList"]
    assert (user["GroupList"], unquote(user["UserPolicyList"][0]["PolicyDocument"])) == (
        ["x"],
        READ,
    )
    assert role["AttachedManagedPolicies"][0]["PolicyArn"] == found["Policies"][0]["Arn"]
    assert unquote(found["Policies"][1]["PolicyVersionList"][0]["Document"]) == READ
    assert iam("GetAccountAuthorizationDetails", Filter=["Group"])["UserDetailList"] == []


def test_pages_neither_skip_nor_repeat_while_others_come_and_go(iam):
    for number in range(103):
        iam.create("User", f"u{number:03}", Path="/team/" if number else "/")
    first = iam("ListUsers", PathPrefix="/te")
    assert (len(first["Users"]), first["IsTruncated"]) == (100, True)
    iam("DeleteUser", UserName="u100")
    iam("DeleteUser", UserName="u001")
    iam.create("User", "a", Path="/team/")
    last = iam("ListUsers", PathPrefix="/te", Marker=first["Marker"], MaxItems=2)
    assert [user["UserName"] for user in last.pop("Users")] == ["u101", "u102"]
    assert last == {"IsTruncated": False}
    for marker in (first["Marker"], "x", "ÿ"):
        assert iam.refusal("ListRoles", Marker=marker) == "400 ValidationError: Invalid Marker."


def test_the_longest_keys_fit_into_a_marker(iam):
    given = tags(**{"東" * 127 + end: "" for end in "ab"})
    iam.create("Role", "r", Tags=given)
    first = iam("ListRoleTags", RoleName="r", MaxItems=1)
    second = iam("ListRoleTags", RoleName="r", Marker=first["Marker"])
    assert sorted(first["Tags"] + second["Tags"], key=str) == given


@pytest.mark.parametrize(
    ("form", "expected"),
    [
        (b"Nothing", "InvalidAction: Could not find operation Nothing for version 2010-05-08"),
        (b"CreateLoginProfile", "InvalidAction: Quorate does not support CreateLoginProfile."),
        (
            b"CreateUser",
            "Value at 'userName' failed to satisfy constraint: Member must not be null",
        ),
        (b"CreateUser&UserName=" + b"a" * 65, "length less than or equal to 64"),
        (
            b"CreateUser&UserName=%C3%A4",
            "ValidationError: The specified value for userName is invalid.",
        ),
        (
            b"CreateUser&UserName=a%0A",
            "ValidationError: The specified value for userName is invalid.",
        ),
        (b"CreateUser&UserName=a&Path=a", "It must begin and end with /"),
        (b"CreateUser&UserName=%FF", "MalformedInput"),
        (b"CreateUser&UserName=\xff", "MalformedInput"),
        (b"CreateUser&UserName=a&Action=DeleteUser", "given more than once"),
        (b"CreateUser&UserName=a&Tags.member.2.Key=k", "without gaps"),
        (b"CreateUser&UserName=a&Tags=x", "must be a list"),
        (b"CreateUser&UserName=a&Tags.member.1.Key=k", "Value at 'tags.1.member.value'"),
        (b"ListUsers&MaxItems=1001", "value less than or equal to 1000"),
        (b"ListUsers&MaxItems=" + b"9" * 5000, "must be an integer"),
        (b"ListPolicies&OnlyAttached=2", "true or false"),
        (b"ListUsers" + b"&a" * 2000, "at most 2000 fields"),
        (b"ListUsers&" + b"a" * 600_000, "too large"),
        (b"GetPolicy&PolicyArn=" + b"a" * 20, "Invalid ARN:  Could not be parsed!"),
        (
            b"GetPolicy&PolicyArn=arn:aws:iam::1:user/%00<",
            "ARN arn:aws:iam::1:user/?< is not valid.",
        ),
    ],
    ids=lambda value: value[:30],
)
def test_a_bad_form_gets_a_well_formed_error(iam, form, expected):
    status, body = iam.run(iam.routers[0].send(b"Version=2010-05-08&Action=" + form))
    assert status == 400
    assert expected in ": ".join(ElementTree.fromstring(body).itertext())


def test_the_models_are_what_their_generator_makes():
    for path, text in input_model_texts().items():
        assert path.read_text(encoding="utf-8") == text


@pytest.mark.parametrize("blank", [" ", "\t", "\n  "])
def test_a_policy_that_begins_with_white_space_is_refused(iam, blank):
    for noun in ("User", "Group", "Role"):
        iam.create(noun, "a")
    arn = iam.create("Policy", "p")["Arn"]
    legacy = "400 MalformedPolicyDocument: The policy failed legacy parsing"
    for action, target in (
        ("PutUserPolicy", {"UserName": "a", "PolicyName": "p"}),
        ("PutGroupPolicy", {"GroupName": "a", "PolicyName": "p"}),
        ("PutRolePolicy", {"RoleName": "a", "PolicyName": "p"}),
        ("CreatePolicy", {"PolicyName": "q"}),
        ("CreatePolicyVersion", {"PolicyArn": arn}),
    ):
        assert iam.refusal(action, PolicyDocument=blank + READ, **target) == legacy
        iam(action, PolicyDocument=READ + blank, **target)
    leading = "400 MalformedPolicyDocument: JSON strings must not have leading spaces"
    trust = blank + TRUST
    assert iam.refusal("CreateRole", RoleName="b", AssumeRolePolicyDocument=trust) == leading
    assert iam.refusal("UpdateAssumeRolePolicy", RoleName="a", PolicyDocument=trust) == leading


def test_a_stored_policy_that_begins_with_white_space_still_counts(iam, monkeypatch):
    with monkeypatch.context() as older_release:
        for module in ("identities", "identity_policies"):
            older_release.setattr(f"router.services.iam.{module}.parse_new_policy", parse_policy)
        caller = iam.user("ann")
        allowed = " " + document(allow("iam:UpdateRole"))
        iam("PutUserPolicy", UserName="ann", PolicyName="p", PolicyDocument=allowed)
        iam.create("Role", "r", AssumeRolePolicyDocument=" " + TRUST)
    iam("UpdateRole", iam.find(caller.access_key_id).principal, RoleName="r", Description="d")
    role = iam.routers[0].identities.directory.by_arn(Role, f"{ARN}role/r")
    assert trust_policy_of(role).text == " " + TRUST
