"""The function of `--transform`: what it sees, what it may return, and how its faults are told."""

import copy
from pathlib import Path

import pytest

from cli.base.failures import CommandFailed
from cli.client.transforms import Transform, TransformFailed

LARGE = "12345678901234567890123456789012345678"
ITEM = {
    "id": {"S": "a"},
    "n": {"N": LARGE},
    "tiny": {"N": "0." + "0" * 129 + "1"},
    "huge": {"N": "9" * 38 + "0" * 88},
    "b": {"B": "AP8="},
    "m": {"M": {"l": {"L": [{"NULL": True}, {"BOOL": False}, {"S": ""}, {"B": ""}]}}},
    "ss": {"SS": ["a", "b"]},
    "ns": {"NS": ["1", "2.5"]},
    "bs": {"BS": ["AA==", "AQ=="]},
}


def loaded(folder: Path, text: str) -> Transform:
    (folder / "f.py").write_text(text)
    return Transform(str(folder / "f.py"))


def test_an_item_passes_unchanged_and_is_seen_as_boto3_shows_it(tmp_path, capsys):
    transform = loaded(
        tmp_path,
        "from decimal import Decimal\ndef transform(item):\n"
        "    print(item['b'], item['m'], item['ns'] == {1, Decimal('2.5')})\n    return item",
    )
    assert transform.apply(ITEM, ["id"]) == ITEM
    assert capsys.readouterr() == ("", "b'\\x00\\xff' {'l': [None, False, '', b'']} True\n")


def test_arithmetic_keeps_38_digits_and_the_given_item_stays(tmp_path):
    before = copy.deepcopy(ITEM)
    transform = loaded(
        tmp_path, "def transform(item):\n item['m']['l'].clear()\n return {'n': item['n'] + 1}"
    )
    assert transform.apply(ITEM, ["id"]) == {"n": {"N": str(int(LARGE) + 1)}}
    assert before == ITEM


def test_dataclasses_and_enums_work(tmp_path):
    transform = loaded(
        tmp_path,
        "import dataclasses, enum\n@dataclasses.dataclass\nclass A:\n x: 'int'\n"
        "class E(str, enum.Enum):\n ON = 'on'\ntransform = lambda item: {E.ON: E.ON, 'x': A(1).x}",
    )
    assert transform.apply(ITEM, ["id"]) == {"on": {"S": "on"}, "x": {"N": "1"}}


@pytest.mark.parametrize(
    ("body", "told"),
    [
        ("return item['mail']", "f.py, line 2: KeyError: 'mail'"),
        ("import json; json.loads('')", "f.py, line 2: JSONDecodeError"),
        ("raise SystemExit(0)", "f.py, line 2: SystemExit"),
        ("return [item]", "expected a dict or None, not list"),
        ("return {'x': 0.1}", "a float is not exact"),
        ("return {'x': set()}", "at least one member"),
        ("return {'x': {1: 2}}", "must be strings"),
        ("return {'x': 10**38 + 1}", "38 significant digits"),
        ("return {'x': type(item['n'])('NaN')}", "numeric value"),
        ("return {'x': '\\ud800'}", "surrogates"),
        ("item['x'] = item; return item", "recursion"),
    ],
)
def test_a_fault_names_the_item(tmp_path, body, told):
    with pytest.raises(TransformFailed) as failed:
        loaded(tmp_path, f"def transform(item):\n    {body}").apply(ITEM, ["id"])
    assert told in str(failed.value)
    assert str(failed.value).endswith('for the item {"id":{"S":"a"}}')


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("\ndef transform(:", "f.py, line 2: SyntaxError"),
        ("import no_such_module", "f.py, line 1: ModuleNotFoundError"),
        ("def mask(item): pass", r"has no function transform\(item\)"),
    ],
)
def test_a_bad_file_is_refused(tmp_path, text, told):
    with pytest.raises(CommandFailed, match=told):
        loaded(tmp_path, text)
