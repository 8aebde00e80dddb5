"""Each way in which a test can use a file makes the file one of the test's inputs, and nothing else does."""

import pytest

from tests.gates.inputs import Inputs

TEST = "tests/one/test_it.py"
OTHERS = {
    "product.py": "",
    "README.md": "",
    "docs/run/page.md": "",
    "tests/__init__.py": "",
    "tests/conftest.py": 'DAMAGING = "tests/other/"',
    "tests/one/conftest.py": "",
    "tests/one/test_sibling.py": "",
    "tests/other/__init__.py": "",
    "tests/other/__main__.py": "",
    "tests/other/conftest.py": "",
    "tests/other/test_other.py": "from tests.other import deep, rig, loader, lister",
    "tests/other/rig.py": "from tests.other import (\n    deep,\n)",
    "tests/other/deep.py": "",
    "tests/other/loader.py": 'load(f"{__package__}.{name}")',
    "tests/other/lister.py": 'Path(__file__).with_name("test_other.py")',
    "tests/other/hook/sitecustomize.py": "",
    "tests/other/stored/data.json": "",
}
ALWAYS = {TEST, "tests/__init__.py", "tests/conftest.py", "tests/one/conftest.py"}
PACKAGE = "__init__.py hook/sitecustomize.py stored/data.json"
RIGS = f"{PACKAGE} __main__.py conftest.py rig.py deep.py loader.py lister.py"


def inputs_of(text):
    texts = OTHERS | {TEST: text}
    inputs = Inputs(texts, texts.__getitem__)
    assert inputs.shared == ["product.py"]
    found = inputs.of(TEST)
    assert found >= ALWAYS
    return {file.removeprefix("tests/other/") for file in found - ALWAYS}


@pytest.mark.parametrize(
    ("text", "used"),
    [
        ('"""See tests/other/rig.py and docs/run/page.md."""', ""),
        ("from tests.other.rig import Rig", f"{PACKAGE} rig.py deep.py"),
        ("import tests.other.deep", f"{PACKAGE} deep.py"),
        ('run("-m", "tests.other")', f"{PACKAGE} __main__.py"),
        ('shell("python -m tests.other.deep")', f"{PACKAGE} deep.py"),
        ("from tests.other import lister", f"{RIGS} test_other.py"),
        ('ROOT / "tests/other/stored/data.json"', "stored/data.json"),
        ('ROOT / "tests" / "other" / "stored"', "stored/data.json"),
        ('Path(__file__).parents[1] / "other/stored"', "stored/data.json"),
        ('ROOT / "tests"', f"{RIGS} test_other.py tests/one/test_sibling.py"),
        ('load(f"tests.other.{name}")', f"{RIGS} test_other.py"),
        ('ROOT / "docs/run/page.md"', "docs/run/page.md"),
        ('ROOT.glob("**/*.md")', "README.md docs/run/page.md"),
        ('ROOT / "docs" / name', "README.md docs/run/page.md"),
    ],
)
def test_what_a_text_uses(text, used):
    assert inputs_of(text) == set(used.split())


def test_a_rig_that_loads_its_parts_by_name_uses_all_of_them_but_no_test():
    texts = OTHERS | {"tests/other/lister.py": ""}
    found = Inputs(texts, texts.__getitem__).of("tests/other/loader.py")
    assert {"tests/other/rig.py", "tests/other/deep.py"} <= found
    assert "tests/other/test_other.py" not in found
