"""Tables with recovery on in a database with real ports, and the commands against it."""

import io
import json
import uuid
from contextlib import closing, redirect_stderr, redirect_stdout

from cli.backups.past import Past
from cli.connecting import credentials as commands_key
from cli.connecting.connection import AdminTarget
from cli.main import main
from runtime.process.key_files import KeyPair
from tests.conformance.tables import create_request
from tests.local.backups.operators import Ran
from tests.local.permissions.harness import allow, document
from tests.support.enforcing import ROOT_KEY
from tests.support.keyed_tables import settled


class Served:
    def __init__(self, server):
        self.server = server
        self.dynamodb = server.client("dynamodb")

    def table(self, key_types="S", **members):
        """Return the name of a new table whose archive has begun."""
        name = f"t-{uuid.uuid4().hex[:8]}"
        self.dynamodb.create_table(**create_request(name, key_types, **members))
        settled(self.dynamodb, name)
        self.dynamodb.update_continuous_backups(
            TableName=name, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        self.past().moment([name])
        return name

    def user(self, *statements):
        return self.server.new_user(f"u-{uuid.uuid4().hex[:8]}", *statements)

    def role_for_functions(self):
        """Return the ARN of a new role with which a function may do everything."""
        name, trust = f"r-{uuid.uuid4().hex[:8]}", {"Service": "lambda.amazonaws.com"}
        statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": trust}
        with closing(self.server.client("iam")) as iam:
            role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=document(statement))
            iam.put_role_policy(RoleName=name, PolicyName="all", PolicyDocument=document(allow()))
        return role["Role"]["Arn"]

    def past(self, key=ROOT_KEY):
        return Past(
            AdminTarget(
                self.server.admin_address,
                commands_key.Credentials.fixed(KeyPair(key.access_key, key.secret_key)),
            )
        )

    def quorate(self, command, *arguments, key=ROOT_KEY):
        file = self.server.folder / key.access_key
        file.write_text(
            f"[default]\naws_access_key_id = {key.access_key}\naws_secret_access_key = {key.secret_key}\n"
        )
        file.chmod(0o600)
        found = ["--credentials", str(file)]
        if command != "items":
            found += ["--admin", self.server.admin_address]
        if command in ("history", "rewind", "items"):
            found += ["--endpoint-url", self.server.http, "--region", "us-east-1"]
        with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
            code = main([command, *arguments, *found])
        return Ran(code, out.getvalue(), err.getvalue())

    def versions(self, table, key, *arguments):
        ran = self.quorate("history", table, key, "--json", *arguments)
        assert (ran.code, ran.err) == (0, "")
        return json.loads(ran.out)["versions"]
