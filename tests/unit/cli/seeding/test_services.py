"""`serverless.yml` as the versions of the framework read it: `.env`, the stage, and what is not in the files."""

import re

import pytest

from cli.templates.errors import SeedError
from tests.unit.cli.seeding.seeds import read, tables, write

ORDERS = "${env:ORDERS_TABLE, 'spare'}"
STAGED = "orders-${sls:stage}"
SIMPLE = "Type: AWS::Serverless::SimpleTable"


def service(tmp_path, head, name=ORDERS, files=()):
    for file, text in dict(files).items():
        write(tmp_path / file, text)
    resources = f'resources:\n  Resources:\n    It:\n      {SIMPLE}\n      Properties:\n        TableName: "{name}"'
    return write(tmp_path / "serverless.yml", f"service: shop\n{head}\n{resources}")


@pytest.mark.parametrize(
    ("head", "name"),
    [
        ("", "orders"),
        ("frameworkVersion: '4'", "orders"),
        ("frameworkVersion: '>=3.0.0'", "orders"),
        ("frameworkVersion: 3 || ^4.1", "orders"),
        ("frameworkVersion: '>=2 <4.1'", "orders"),
        ("frameworkVersion: 2.0 - 4", "orders"),
        ("frameworkVersion: '3'\nuseDotenv: true", "orders"),
        ("frameworkVersion: ^3.4.4", "spare"),
        ("frameworkVersion: '>=2.0.0 <4.0.0'", "spare"),
        ("frameworkVersion: 2 || 3", "spare"),
        ("useDotenv: false", "spare"),
    ],
)
def test_dotenv_is_read_or_named(tmp_path, head, name):
    file = service(tmp_path, head, files={".env": "ORDERS_TABLE=orders"})
    seed = read(file)
    assert list(tables(seed)) == [name]
    expected = f"does not read {tmp_path / '.env'} without `useDotenv: true`"
    assert [expected in each for each in seed.gaps] == [True] * (name == "spare")
    for given in ({"environment": {"ORDERS_TABLE": "own"}}, {"env:ORDERS_TABLE": "own"}):
        seed = read(file, **given)
        assert (list(tables(seed)), seed.warnings) == (["own"], [])


def test_an_unread_dotenv_is_named_in_the_error(tmp_path):
    files = {".env": "ORDERS_TABLE=orders"}
    with pytest.raises(SeedError, match=r"has no value, since the framework does not read .*\.env"):
        read(service(tmp_path, "frameworkVersion: '3'", "${env:ORDERS_TABLE}", files))


@pytest.mark.parametrize(("version", "name", "gaps"), [(3, "spare", 1), (4, "orders", 0)])
def test_only_version_4_reads_dotenv_beside_the_file_of_the_stage(tmp_path, version, name, gaps):
    files = {".env": "ORDERS_TABLE=orders", ".env.dev": "OTHER=1"}
    seed = read(service(tmp_path, f"frameworkVersion: {version}\nuseDotenv: true", files=files))
    assert (list(tables(seed)), len(seed.gaps)) == ([name], gaps)


@pytest.mark.parametrize(
    ("head", "files", "name"),
    [
        ("useDotenv: config", {"config/.env.dev": "ORDERS_TABLE=inner"}, "inner"),
        ("useDotenv: [none, shared]", {"shared": "ORDERS_TABLE: `listed`"}, "listed"),
        ("useDotenv: shared", {"shared": "ORDERS_TABLE=b", ".env": "ORDERS_TABLE=a"}, "a"),
        ("useDotenv: true", {".env": "A=shop\nORDERS_TABLE=${A}-$A-${B:-x}\\$A"}, "shop-shop-x$A"),
        ("frameworkVersion: '4'", {".env": "A=shop\nORDERS_TABLE=$A"}, "$A"),
    ],
)
def test_further_files_and_references(tmp_path, head, files, name):
    seed = read(service(tmp_path, head, files=files))
    assert (list(tables(seed)), seed.warnings) == ([name], [])


def test_a_stage_from_dotenv_is_in_doubt(tmp_path):
    head = "provider:\n  stage: ${env:STAGE, 'dev'}"
    file = service(tmp_path, head, STAGED, {".env": "STAGE=prod"})
    (gap,) = read(file).gaps
    assert gap.endswith("before it reads the file: give --parameter stage=VALUE")
    assert read(file, stage="prod").warnings == []


@pytest.mark.parametrize(
    ("params", "stage"), [("{}", "dev"), ("{default: {stage: test}, dev: {stage: other}}", "test")]
)
def test_the_stage_may_be_a_parameter(tmp_path, params, stage):
    head = f"params: {params}\nprovider:\n  stage: ${{param:stage, 'dev'}}"
    file = service(tmp_path, head, STAGED + "-${self:provider.stage}")
    assert list(tables(read(file))) == [f"orders-{stage}-{stage}"]
    assert list(tables(read(file, stage="prod"))) == ["orders-prod-prod"]


def test_a_stage_that_goes_round_is_asked_for(tmp_path):
    head = "provider:\n  stage: ${self:custom.stage}\ncustom:\n  stage: ${opt:stage, self:provider.stage}"
    file = service(tmp_path, head, "orders-${self:provider.stage}")
    cycle = (
        "${self:custom.stage} needs ${opt:stage, self:provider.stage} needs ${self:custom.stage}"
    )
    with pytest.raises(SeedError, match=re.escape(f"{cycle}: give --parameter stage=VALUE") + "$"):
        read(file)
    assert list(tables(read(file, stage="test"))) == ["orders-test"]


@pytest.mark.parametrize(
    ("head", "name", "gap"),
    [
        ("", "${ssm:/name, 'spare'}", "its fallback is taken: give --parameter ssm:/name=VALUE"),
        (
            "constructs:\n  db: {type: database/dynamodb-single-table}",
            "a",
            ":3 constructs.db: skip",
        ),
    ],
)
def test_what_the_files_do_not_hold_is_named(tmp_path, head, name, gap):
    assert [gap in each for each in read(service(tmp_path, head, name)).gaps] == [True]


def test_the_provider_passes_parameters_to_the_stack(tmp_path):
    head = "provider:\n  stackParameters: [{ParameterKey: Name, ParameterValue: passed}]"
    text = service(tmp_path, head).read_text().replace(f'"{ORDERS}"', "!Ref Name")
    file = write(tmp_path / "serverless.yml", text + "\n  Parameters: {Name: {Default: spare}}")
    assert list(tables(read(file))) == ["passed"]
    assert list(tables(read(file, Name="given"))) == ["given"]


def test_a_mistake_in_an_included_file_has_that_files_line(tmp_path):
    text = f"# Orders\nResources:\n  It:\n    {SIMPLE}\n    Properties:\n      TableName: ${{opt:name}}"
    included = write(tmp_path / "tables.yml", text)
    file = write(tmp_path / "serverless.yml", "service: a\nresources:\n  - ${file(tables.yml)}")
    with pytest.raises(
        SeedError, match=re.escape(f"{included}:6 Resources.It.Properties.TableName")
    ):
        read(file)
