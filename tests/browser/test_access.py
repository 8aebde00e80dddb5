"""Users, keys, groups, roles, policies and the simulator."""

import json
from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from quorate.client import Credentials
from tests.browser.tables.using import (
    MARKUP,
    change,
    create_table,
    dialog_of,
    field,
    fill,
    press,
    rows,
    submit,
    tab,
)


def document(effect, action, **members):
    statement = {"Effect": effect, "Action": action, "Resource": "*", **members}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}, indent=2)


@pytest.fixture
def iam(server):
    with closing(server.client("iam")) as client:
        yield client


def test_a_user_gets_a_key_and_policies(console, server, iam):
    page = console.open("access?tab=policies")
    dialog = dialog_of(page, "Create policy")
    fill(dialog, {"Policy name": "listing", "Policy document": '{\n"Statement" []}'})
    press(dialog, "Create")
    expect(dialog.get_by_role("alert")).to_contain_text("Line 2, column 13")
    field(dialog, "Policy document").fill(document("Allow", "dynamodb:Scan"))
    submit(dialog, "Create")
    edited = document(
        "Allow", "dynamodb:ListTables", Condition={"StringNotEquals": {"aws:username": MARKUP}}
    )
    change(page, "Edit policy", {"Policy document": edited})
    expect(page.locator("pre")).to_have_text(edited)
    expect(rows(page, "Versions").filter(has_text="v2")).to_contain_text("In force")
    console.check_accessibility()

    console.open("access")
    change(page, "Create user", {"User name": "ada"}, "Create")
    press(page, "Create key")
    key = Credentials(
        *(
            field(dialog, name).locator("pre").inner_text()
            for name in ("Access key ID", "Secret access key")
        )
    )
    press(dialog, "Close")
    expect(rows(page, "Access keys")).to_contain_text(key.access_key)
    assert key.secret_key not in page.content() + page.evaluate("JSON.stringify(sessionStorage)")
    field(dialog_of(page, "Attach policy"), "Policy").select_option(label="listing")
    submit(dialog, "Attach")
    change(
        page,
        "Add inline policy",
        {"Policy name": "never", "Policy document": document("Deny", "dynamodb:Scan")},
    )
    press(page, "never")
    expect(field(dialog, "Policy document")).to_have_value(document("Deny", "dynamodb:Scan"))
    field(dialog, "Policy document").fill(document("Deny", "dynamodb:DeleteTable"))
    submit(dialog, "Save")
    console.check_accessibility()
    console.check_telephone()
    with closing(server.client("dynamodb", key)) as dynamodb:
        dynamodb.list_tables()
        change(page, f"Deactivate {key.access_key}", {}, "Deactivate")
        with pytest.raises(ClientError, match="UnrecognizedClient"):
            dynamodb.list_tables()

    page.get_by_role("link", name="What may it do?").click()
    fill(page, {"Who": "ada", "Actions": "ListTables, DeleteTable, iam:CreateUser", "On": "orders"})
    press(page, "Check")
    expect(rows(page, "Answers")).to_contain_text(
        ["Allowedlisting, line", "Denieduser_ada_never", "Not allowed"]
    )
    press(page, "Add condition key")
    fill(page, {"Key": "aws:username", "Value": MARKUP})
    press(page, "Check")
    expect(rows(page, "Answers").first).to_contain_text("Not allowed")
    console.check_accessibility()
    console.check_telephone()

    console.open("access/users/ada")
    change(page, "Detach listing", {}, "Detach")
    change(page, "Delete never", {}, "Delete")
    change(page, f"Delete {key.access_key}", {}, "Delete")
    change(page, "Delete user", {"Type ada to confirm": "ada"}, "Delete")
    assert "ada" not in [user["UserName"] for user in iam.list_users()["Users"]]


def test_roles_and_groups(console, iam):
    arn = iam.create_user(UserName="grace")["User"]["Arn"]
    page = console.open("access?tab=roles")
    change(page, "Create role", {"Role name": "reader"}, "Create")
    trust = page.locator("pre").inner_text().replace(":root", ":user/grace")
    change(page, "Edit trust policy", {"Policy document": trust})
    statements = iam.get_role(RoleName="reader")["Role"]["AssumeRolePolicyDocument"]["Statement"]
    assert statements[0]["Principal"] == {"AWS": arn}

    page.get_by_role("link", name="Roles").click()
    tab(page, "Groups")
    change(page, "Create group", {"Group name": "admirals"}, "Create")
    dialog = dialog_of(page, "Add user")
    field(dialog, "User").select_option("grace")
    submit(dialog, "Add")
    assert [user["Arn"] for user in iam.get_group(GroupName="admirals")["Users"]] == [arn]


def test_a_user_sees_the_refusal_and_can_use_what_is_allowed(console, server):
    with closing(server.client("dynamodb")) as dynamodb:
        create_table(dynamodb, "granted")
    reading = ["dynamodb:DescribeTable", "dynamodb:Scan"]
    key = server.new_user("limited", {"Effect": "Allow", "Action": reading, "Resource": "*"})
    console.allow_refusals()
    page = console.open("access", key)
    expect(page.get_by_role("alert")).to_contain_text("not authorized to perform: iam:ListUsers")
    console.open("items", key)
    expect(page.get_by_role("alert")).to_contain_text("perform: dynamodb:ListTables")
    field(page, "Find a table").fill("granted")
    page.keyboard.press("Enter")
    dialog = dialog_of(page, "Add item")
    field(dialog, "pk").fill("a")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("perform: dynamodb:PutItem")
