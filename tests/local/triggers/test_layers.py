"""Layers. Texts are those that LocalStack recorded of AWS."""

from dataclasses import replace

import pytest

from catalog.triggers.rows import Code, FunctionRow, Layer
from services.triggers.errors import InvalidValue
from services.triggers.layers import check_layers
from tests.support.triggers import (
    invoke,
    publish_layer,
    refusal,
    url_function,
    zip_function,
    zipped,
)

ARN = "arn:aws:lambda:us-east-1:000000000000:layer:layer"
IMPORTS = "import one, two\ndef handler(event, context):\n    return [one.NAME, two.NAME]"


@pytest.fixture(scope="module")
def flags():
    return ("--function-code=on",)


def test_the_life_of_a_layer(functions, buckets):
    data = zipped({"python/one.py": ""})
    (buckets / "bucket/layer.zip").write_bytes(data)
    members = {
        "Description": "d",
        "LicenseInfo": "MIT",
        "CompatibleRuntimes": ["python3.11"],
        "CompatibleArchitectures": ["arm64"],
    }
    first = functions.publish_layer_version(
        LayerName="layer", Content={"S3Bucket": "bucket", "S3Key": "layer.zip"}, **members
    )
    assert first.pop("ResponseMetadata")["HTTPStatusCode"] == 201
    assert first == members | {
        "LayerArn": ARN,
        "LayerVersionArn": f"{ARN}:1",
        "Version": 1,
        "CreatedDate": first["CreatedDate"],
        "Content": {"CodeSha256": first["Content"]["CodeSha256"], "CodeSize": len(data)},
    }
    assert first.items() <= functions.get_layer_version(LayerName=ARN, VersionNumber=1).items()
    assert first.items() <= functions.get_layer_version_by_arn(Arn=f"{ARN}:1").items()
    for name in ("layer", "layer", "other"):
        publish_layer(functions, {"a": ""}, name)

    def listed(operation, path, **request):
        pages = functions.get_paginator(operation)
        return list(pages.paginate(**request, PaginationConfig={"PageSize": 1}).search(path))

    newest = "Layers[].LatestMatchingVersion.Version"
    assert listed("list_layer_versions", "LayerVersions[].Version", LayerName="layer") == [3, 2, 1]
    assert listed("list_layers", newest) == [3, 1]
    assert listed("list_layers", newest, CompatibleRuntime="python3.11") == [1]
    assert listed("list_layers", newest, CompatibleArchitecture="x86_64") == []
    for number in (1, 2, 3, 3):
        functions.delete_layer_version(LayerName="layer", VersionNumber=number)
    assert listed("list_layers", "Layers[].LayerName") == ["other"]
    assert refusal(functions.get_layer_version, LayerName="layer", VersionNumber=1).startswith(
        "404"
    )
    assert publish_layer(functions, {"a": ""}) == f"{ARN}:4"


def test_later_layers_win_and_a_function_keeps_a_deleted_one(functions):
    base = publish_layer(
        functions, dict.fromkeys(("python/one.py", "python/two.py"), "NAME = 'base'")
    )
    top = publish_layer(functions, {"python/two.py": "NAME = 'top'"}, "top")
    created = zip_function(functions, IMPORTS, Layers=[base, top], Publish=True)
    assert [each["Arn"] for each in created["Layers"]] == [base, top]
    functions.delete_layer_version(LayerName="top", VersionNumber=1)
    functions.update_function_configuration(FunctionName="function", Layers=[top, base])
    assert invoke(functions) == (False, ["base", "base"])
    assert functions.publish_version(FunctionName="function")["Version"] == "2"
    assert "Layers" in functions.update_function_configuration(FunctionName="function", Timeout=20)
    assert "Layers" not in functions.update_function_configuration(
        FunctionName="function", Layers=[]
    )
    assert invoke(functions, name="function:function:1") == (False, ["base", "top"])


def test_wrong_layers_are_refused(functions):
    one, two = (publish_layer(functions, {"a": ""}) for _ in range(2))
    powertools = "arn:aws:lambda:us-east-1:017000801446:layer:AWSLambdaPowertoolsPythonV2:78"
    for layers, text in (
        ([f"{ARN}:3"], f"Layer version {ARN}:3 does not exist."),
        ([ARN], "ValidationException"),
        ([one, two], f"{one} and {two} are versions of the same layer."),
        ([one] * 6, "Cannot reference more than 5 layers."),
        ([powertools], "Publish its zip file here"),
    ):
        assert text in refusal(zip_function, functions, "", Layers=layers)
    assert "PackageType is Image" in refusal(
        url_function, functions, "http://localhost/", Layers=[one]
    )
    for content, text in (({"ZipFile": b"text"}, "Could not unzip"), ({}, "provide a source")):
        assert text in refusal(functions.publish_layer_version, LayerName="bad", Content=content)
    assert "less than 1" in refusal(functions.get_layer_version, LayerName="layer", VersionNumber=0)
    assert not functions.list_functions()["Functions"]


def test_a_function_and_its_layers_share_one_limit_of_size():
    half = Code("", zip_id="a", unpacked_size=125 << 20)
    function = FunctionRow("f", {}, half, "", 0, layers=(Layer("arn", half),))
    check_layers(function)
    with pytest.raises(InvalidValue, match="The actual size is 262144001 bytes"):
        check_layers(replace(function, code=replace(half, unpacked_size=(125 << 20) + 1)))
