"""Tables from CloudFormation, SAM, the CDK and the Serverless Framework."""

import re
import shutil

import pytest

from cli.templates import inputs
from cli.templates.errors import SeedError
from tests.unit.cli.seeding.seeds import KEYS, SAMPLES, items, read, table, tables, write

SIMPLE = "Type: AWS::Serverless::SimpleTable"
HEAD = """
Parameters:
  Env: {Type: String, Default: dev}
  Flag: {Type: String, Default: yes}
  Names: {Type: CommaDelimitedList, Default: "one, two"}
  Needed: {Type: String}
  Stored: {Type: "AWS::SSM::Parameter::Value<String>", Default: /a/path}
Mappings:
  Map: {us-east-1: {Name: east}, 012345670123: {Name: octal}}
Conditions:
  Dev: !Equals [!Ref Env, dev]
  Flagged: !Equals [!Ref Flag, "true"]
  Unknown: !Equals [!Ref Needed, a]
  Never: !And [!Condition Unknown, !Not [!Condition Dev]]
  Always: !Or [!Condition Unknown, !Condition Dev]
  Circle: !Not [!Condition Circle]
"""


def with_properties(tmp_path, properties, head=HEAD):
    resources = f"Resources:\n  Other: {{{SIMPLE}}}\n  It:\n    {SIMPLE}\n    Properties:\n      "
    return write(tmp_path / "template.yaml", head + resources + properties)


def name_in(seed):
    return seed.tables[-1].table


def test_a_template_with_indexes_stream_and_time_to_live():
    seed = read(SAMPLES / "template.yaml")
    assert tables(seed) == {
        "store-dev-orders": {
            "TableName": "store-dev-orders",
            "AttributeDefinitions": [
                {"AttributeName": "id", "AttributeType": "N"},
                {"AttributeName": "NO", "AttributeType": "S"},
            ],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "ProvisionedThroughput": {"ReadCapacityUnits": 3, "WriteCapacityUnits": 2},
            "GlobalSecondaryIndexes": [
                {
                    "IndexName": "by-country",
                    "KeySchema": [{"AttributeName": "NO", "KeyType": "HASH"}],
                    "Projection": {
                        "ProjectionType": "INCLUDE",
                        "NonKeyAttributes": ["on", "Y", "010", "2024-01-02", "größe"],
                    },
                    "ProvisionedThroughput": {"ReadCapacityUnits": 3, "WriteCapacityUnits": 1},
                }
            ],
            "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
            "SSESpecification": {"Enabled": True},
        },
        "Sessions": {
            "TableName": "Sessions",
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "BillingMode": "PAY_PER_REQUEST",
        },
    }
    assert [(step.table, b'"expires"' in step.body) for step in seed.expiries] == [
        ("store-dev-orders", True)
    ]
    (warning,) = seed.warnings
    assert warning.endswith("give --parameter Key.Arn=VALUE; the table gets the AWS managed key")


def test_parameters_from_the_flag():
    found = tables(read(SAMPLES / "template.yaml", Env="prod", Secret="unused"))
    assert list(found) == ["store-prod-orders", "Archive", "Sessions"]
    assert len(found["store-prod-orders"]["GlobalSecondaryIndexes"]) == 2
    assert "ProvisionedThroughput" not in found["Archive"]
    with pytest.raises(SeedError, match="Env takes dev, prod, not 'test'"):
        read(SAMPLES / "template.yaml", Env="test")
    with pytest.raises(SeedError, match=r"no template takes 'env'.* Env, "):
        read(SAMPLES / "template.yaml", env="prod")


@pytest.mark.parametrize(
    ("expression", "name"),
    [
        ("!Ref AWS::NoValue", "It"),
        ("!Sub ${AWS::StackName}.${AWS::Region}.${AWS::AccountId}", "local.us-east-1.000000000000"),
        ("!Sub ${AWS::Partition}-${AWS::URLSuffix}", "aws-amazonaws.com"),
        ('!Sub ["${A}-${Env}-${Other}-${!B}", {A: !Select [1, !Ref Names]}]', "two-dev-Other-${B}"),
        ("{Fn::Join: [_, [a, !Ref AWS::NoValue, 1.10, {Ref: Env}]]}", "a_1.10_dev"),
        ('!Select ["1", !Split [/, a/b/c]]', "b"),
        ('!FindInMap [Map, !Ref "AWS::Region", Name]', "east"),
        ('!FindInMap [Map, "012345670123", Name]', "octal"),
        ("!FindInMap [Map, west, Name, {DefaultValue: else}]", "else"),
        ("!If [Flagged, then, !Ref Needed]", "then"),
        ("!If [Never, then, else]", "else"),
        ("!If [Always, then, else]", "then"),
        ("!!str null", "null"),
    ],
)
def test_functions(tmp_path, expression, name):
    assert name_in(read(with_properties(tmp_path, f"TableName: {expression}"))) == name


@pytest.mark.parametrize(
    ("expression", "name"),
    [
        ("!Ref Needed", "Needed"),
        ("!Ref Stored", "Stored"),
        ("!ImportValue shared-name", "shared-name"),
        ("!GetAtt Other.Arn", "Other.Arn"),
        ("!Sub ${AWS::StackId}", "AWS::StackId"),
        ("'{{resolve:ssm:/name}}'", "resolve:ssm:/name"),
    ],
)
def test_a_value_that_only_aws_knows_is_named_and_can_be_given(tmp_path, expression, name):
    file = with_properties(tmp_path, f"TableName: {expression}")
    message = f"Resources.It.Properties.TableName: .*give --parameter {name}=VALUE"
    with pytest.raises(SeedError, match=message):
        read(file)
    assert name_in(read(file, **{name: "given"})) == "given"


@pytest.mark.parametrize(
    ("properties", "message"),
    [
        ("TableName: !If [Unknown, a, b]", "Needed has no default"),
        (
            "TableName: !If [Circle, a, b]",
            "itself: the condition Circle needs the condition Circle",
        ),
        ("TableName: !Ref It", "refers to itself: It needs It"),
        ("TableName: !Select [2, !Ref Names]", "no element 2"),
        ("TableName: !FindInMap [Map, west, Name]", "Mappings has no Map / west / Name"),
        ("TableName: !Cidr [a]", "cannot evaluate Fn::Cidr"),
        ("TableName: ${self:custom.name}", "name the serverless.yml"),
        ("Tablename: a", "did you mean 'TableName'"),
        ("PrimaryKey: {Name: a, Type: S}", "expected String, Number or Binary"),
        ("ProvisionedThroughput: {ReadCapacityUnits: 010}", "010 may be octal"),
        ("ProvisionedThroughput: {ReadCapacityUnits: 1:30}", "expected a whole number"),
        ("{TableName: a, TableName: b}", ":22: a mapping has the key 'TableName' twice"),
        ("&a {TableName: *a}", "follows no finished anchor"),
        ("TableName: !!python/name:os.sep [a]", "expected text, found a list"),
        ("TableName: a\n\tb: c", "indent with spaces"),
        ("TableName:\xa0a\n      b: c", "replace the no-break space"),
        ("{}\n    condition: Dev", "did you mean 'Condition'"),
        ("[" * 200 + "]" * 200, "nested more than 100 levels"),
    ],
)
def test_mistakes_in_templates(tmp_path, properties, message):
    with pytest.raises(SeedError, match=re.escape(message)):
        read(with_properties(tmp_path, properties))


def test_values_that_multiply_are_refused(tmp_path, monkeypatch):
    aliases = "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}, *a{n}]\n" for n in range(30))
    with pytest.raises(SeedError, match="with its aliases, the file has over"):
        read(write(tmp_path / "a.yaml", f"a0: &a0 x\n{aliases}"))
    monkeypatch.setattr(inputs, "STEPS_MAX", 2000)
    chain = "".join(f"  C{n + 1}: !And [!Condition C{n}, !Condition C{n}]\n" for n in range(30))
    file = with_properties(tmp_path, "TableName: !If [C30, a, b]", f"{HEAD}  C0: true\n{chain}")
    with pytest.raises(SeedError, match="more than 2000 evaluations"):
        read(file)


def test_a_tag_that_cannot_be_resolved_is_left_out(tmp_path):
    seed = read(with_properties(tmp_path, "Tags: {a: !Ref Needed, b: 1}"))
    assert tables(seed)["It"]["Tags"] == [{"Key": "b", "Value": "1"}]
    assert "Needed has no default" in seed.warnings[0]


def test_for_each(tmp_path):
    resource = {"Type": "AWS::DynamoDB::Table", "Properties": table({"Ref": "Name"})}
    loop = ["Name", ["a-1", "b-2"], {"Table&{Name}": resource}]
    seed = read(write(tmp_path / "t.json", {"Resources": {"Fn::ForEach::Tables": loop}}))
    assert tables(seed) == {"a-1": table("a-1"), "b-2": table("b-2")}


def test_the_folder_of_the_cdk(tmp_path):
    seed = read(SAMPLES / "cdk.out", write(tmp_path / "Orders.json", [{"pk": "a"}]))
    found = tables(seed)
    assert list(found) == ["carts-copy", "OrdersA9B65338", "Carts", "logs-dev"]
    assert items(seed) == [("OrdersA9B65338", {"pk": {"S": "a"}})]
    carts = found["Carts"]
    units = [each["ProvisionedThroughput"] for each in (carts, *carts["GlobalSecondaryIndexes"])]
    assert [(each["ReadCapacityUnits"], each["WriteCapacityUnits"]) for each in units] == [
        (7, 2),
        (4, 2),
    ]
    assert carts["Tags"] == [{"Key": "team", "Value": "a"}]
    assert ["without its replicas" in each for each in seed.warnings] == [True]


def test_stages_of_the_cdk_get_tables_of_their_own(tmp_path):
    stages = {}
    for name in ("Dev", "Prod"):
        stages[name] = {"type": "cdk:cloud-assembly", "properties": {"directoryName": name}}
        stack = {"type": "aws:cloudformation:stack", "properties": {"templateFile": "t.json"}}
        write(tmp_path / name / "manifest.json", {"version": "1", "artifacts": {name: stack}})
        resource = {"Type": "AWS::DynamoDB::Table", "Properties": KEYS}
        write(tmp_path / name / "t.json", {"Resources": {"Users": resource}})
    write(tmp_path / "manifest.json", {"version": "1", "artifacts": stages})
    assert list(tables(read(tmp_path))) == ["Dev-Users", "Prod-Users"]


def test_what_cdk_synth_prints_finds_its_nested_stacks(tmp_path):
    shutil.copytree(SAMPLES / "cdk.out", tmp_path / "cdk.out")
    printed = """Resources:
  Data:
    Type: AWS::CloudFormation::Stack
    Properties: {Parameters: {referencetoEnv: test}}
    Metadata: {"aws:asset:path": ShopData.nested.template.json}
  Far:
    Type: AWS::CloudFormation::Stack
    Properties: {TemplateURL: "https://example.com/t.json"}
"""
    seed = read(write(tmp_path / "template.json", printed))
    assert list(tables(seed)) == ["logs-test"]
    assert "Resources.Far: skipped" in seed.warnings[0]


def test_a_template_that_includes_itself(tmp_path):
    text = "Resources:\n  A:\n    Type: AWS::Serverless::Application\n    Properties: {Location: t.yml}"
    with pytest.raises(SeedError, match="nested more than 10 deep"):
        read(write(tmp_path / "t.yml", text))


def test_a_service_reads_its_included_file_once():
    seed = read(SAMPLES / "service")
    assert (list(tables(seed)), seed.warnings) == (["shop-dev-users"], [])
    assert list(tables(read(SAMPLES / "service", stage="test"))) == ["shop-test-users"]
    assert list(tables(read(SAMPLES / "service", environment={"SHOP_USERS_TABLE": "x"}))) == ["x"]


@pytest.mark.parametrize("name", ["service/serverless.yml", "cdk.out/manifest.json"])
def test_an_unreadable_file_is_named_beside_those_that_it_includes(tmp_path, name):
    folder = name.partition("/")[0]
    shutil.copytree(SAMPLES / folder, tmp_path / folder)
    with pytest.raises(SeedError, match=f"{write(tmp_path / name, '').name}: the file is empty"):
        read(tmp_path / folder)


def service(tmp_path, expression):
    write(tmp_path / "config.dev.json", {"names": ["${self:service}-first"]})
    write(tmp_path / ".env", "A=1\nexport B = 'from env' # a comment\n")
    write(tmp_path / ".env.dev", "A=2\n")
    text = f"""
service: {{name: shop}}
useDotenv: true
provider: {{name: aws, region: eu-west-1}}
params: {{default: {{a: general, b: general}}, dev: {{a: special}}}}
custom:
  config: ${{file(./config.${{sls:stage}}.json)}}
  circle: ${{self:custom.circle}}
resources:
  Resources:
    It:
      {SIMPLE}
      Properties:
        TableName: {expression}
"""
    return write(tmp_path / "serverless.yml", text)


@pytest.mark.parametrize(
    ("expression", "name"),
    [
        ("${self:custom.config.names.0}", "shop-first"),
        ("${file(config.dev.json):names.0}", "shop-first"),
        ("${file(missing.yml):a, opt:stage, self:provider.stage}", "dev"),
        ('${opt:other, "a,}b"}-${env:NONE, 7}', "a,}b-7"),
        ("${env:NONE, '${aws:region}'}-${env:NONE, ${aws:accountId}}", "eu-west-1-000000000000"),
        ("${env:A}-${env:B}", "2-from env"),
        ("${param:a}-${param:b}", "special-general"),
        ("${ssm:/a/name, 'fallback'}", "fallback"),
        ("!Sub ${AWS::StackName}-${AWS::Region}-${self:service}", "shop-dev-eu-west-1-shop"),
    ],
)
def test_variables_of_a_service(tmp_path, expression, name):
    assert name_in(read(service(tmp_path, expression))) == name


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("${self:custom.none}", "${self:custom.none} has no value"),
        ("${opt:stage}", "give --parameter stage=VALUE"),
        ("${ssm:/${sls:stage}/name}", "give --parameter ssm:/dev/name=VALUE"),
        ("${file(a.js):name, 'x'}", "a.js is a program"),
        ("${self:custom.circle}", "refers to itself"),
        ("${self:service", "lacks its closing brace"),
    ],
)
def test_a_variable_without_a_value_is_named(tmp_path, expression, message):
    with pytest.raises(SeedError, match=f"TableName: .*{re.escape(message)}"):
        read(service(tmp_path, expression))


@pytest.mark.parametrize(
    ("name", "text", "why"),
    [
        ("a.json", '{"Resources": []}', "it has no Resources"),
        (
            "a.yaml",
            f"AWSTemplateFormatVersion: 2010-09-09\nResource:\n  It: {{{SIMPLE}}}",
            "it has no Resources",
        ),
        (
            "serverless.yml",
            f"service: a\nprovider: aws\nresources:\n  It: {{{SIMPLE}}}",
            "it has no Resources",
        ),
        (
            "a.yaml",
            "Resources:\n  A: {Type: AWS::SQS::Queue}\n  B: {Type: AWS::SQS::Queue}",
            "it has only AWS::SQS::Queue",
        ),
        (
            "a.yaml",
            f"{HEAD}Resources:\n  It: {{{SIMPLE}, Condition: Never}}",
            "it has only It (its Condition is false)",
        ),
        (
            "a.json",
            '{"Resources": {"A": {"Type": "AWS::S3::Bucket"}}}\n{"other": []}',
            "it has only AWS::S3::Bucket",
        ),
    ],
)
def test_a_template_without_a_table_says_so_and_why(tmp_path, name, text, why):
    file = write(tmp_path / name, text)
    for path in (file, tmp_path):
        seed = read(path)
        assert (seed.tables, seed.warnings) == ([], [f"{file}: it defines no table; {why}"])


def test_an_unknown_or_misplaced_property_is_named(tmp_path):
    file = with_properties(tmp_path, "Backups: true\n    Tags: {a: b}")
    assert read(file).warnings == [
        f"{file}:23 Resources.It: Tags does not belong here: check its indentation",
        f"{file}:22 Resources.It.Properties: Backups is unknown",
    ]


def test_a_key_may_stand_twice_with_one_value(tmp_path):
    assert name_in(read(with_properties(tmp_path, "{TableName: a, TableName: a}"))) == "a"


def test_a_macro_is_named_unless_it_is_one_of_aws(tmp_path):
    head = "Transform: [AWS::Serverless-2016-10-31, AWS::SecretsManager-2020-07-23, Count]\n"
    file = with_properties(tmp_path, "{}", head)
    assert read(file).gaps == [
        f"{file}:1 Transform: Count is not run, and may add or change tables"
    ]
