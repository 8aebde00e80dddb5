"""The flags of `quorate items`, and what the commands on items share."""

import io
import json

import pytest

from cli.base.failures import CommandFailed
from cli.base.progress import ProgressLine
from cli.client.choosing import open_endpoint
from cli.client.keys import key_text, parse_key
from cli.client.pacing import default_units
from cli.items.reading import MARKS_MAX, Counts, Position
from cli.items.repeating import obstacle_to_repeating
from cli.items.tasks import UPDATE, Expressions, Task
from cli.main import build_parser, main
from datamodel.errors import ValidationError
from datamodel.expressions import parse_update

TYPES = {"pk": "S", "sk": "N"}


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("delete t --yes", "say which items to delete"),
        ("update t --update-expression x --yes", "say which items to update"),
        ("update t --all-items", "either --update-expression or --transform"),
        ("update t --all-items --update-expression x --transform f.py", "give either"),
        ("delete t --all-items --filter-expression x", "--all-items contradicts"),
        ("update t --update-expression x --all-items --index-name i", "unrecognized arguments"),
        ("count t --expression-attribute-values {", "expected JSON or file://PATH"),
        ("count t --expression-attribute-values []", "expected a JSON object"),
        ("count t --expression-attribute-names file://absent.json", "cannot read"),
        ("count t --job a/b", "expected 1 to 100 letters"),
    ],
)
def test_wrong_usage_is_refused_before_any_request(capsys, tmp_path, words, message):
    with pytest.raises(SystemExit) as ending:
        main(["items", *words.split(), "--data-dir", str(tmp_path)])
    assert ending.value.code == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "is_repeatable"),
    [
        ("SET a = :n, m.x = :s REMOVE b", True),
        ("SET a = b + :n", True),
        ("SET a = b REMOVE b", True),
        ("SET a = m.x REMOVE m", True),
        ("SET m.y = m.x", True),
        ("SET c = if_not_exists(c, a) REMOVE a", True),
        ("SET c = if_not_exists(d, b)", True),
        ("SET c = list_append(l, l)", True),
        ("SET l[0].x = :n", True),
        ("ADD s :s DELETE t :s", True),
        ("ADD a :n", False),
        ("SET a = :n ADD m.x :n", False),
        ("SET #a = a + :n", False),
        ("SET a = :n - a", False),
        ("SET a = b, b = a", False),
        ("SET c = a, a = :n", False),
        ("SET c = if_not_exists(c, :n) + :n", False),
        ("SET c = if_not_exists(b, :n) REMOVE b", False),
        ("SET c = if_not_exists(d, a), a = :n", False),
        ("SET c = m REMOVE m.x", False),
        ("SET c = t DELETE t :s", False),
        ("SET m.y = m", False),
        ("SET l = list_append(l, l)", False),
        ("SET l[9] = :n", False),
        ("REMOVE l[0]", False),
    ],
)
def test_an_update_is_called_repeatable_if_a_second_application_changes_nothing(
    text, is_repeatable
):
    names, values = {"#a": "a"}, {":n": {"N": "7"}, ":s": {"SS": ["x"]}}
    inner, both = {"M": {"x": {"N": "3"}}}, {"SS": ["x", "y"]}
    item = {"a": {"N": "1"}, "b": {"N": "2"}, "m": inner, "l": {"L": [inner] * 2}, "t": both}
    update = parse_update(text, names)
    once = update.apply(item, values).item
    try:
        twice = update.apply(once, values).item
    except ValidationError:
        twice = once
    assert (twice == once, not obstacle_to_repeating(text, names, values)) == (is_repeatable,) * 2


@pytest.mark.parametrize("beyond", [0, 1])
def test_marks_are_counted_when_they_are_too_many_and_at_the_end(beyond):
    marks = list(map(str, range(MARKS_MAX + beyond)))
    position = Position().sending(marks).moved({"pk": {"S": "a"}}, Counts())
    assert (position.sent, position.counts.unconfirmed) == (tuple(marks[beyond:]), beyond)
    end = position.moved(None, Counts())
    assert (end.sent, end.counts.written) == ((), len(marks))


def test_values_can_come_from_a_file(tmp_path):
    (tmp_path / "values").write_text('{":a": {"S": "b"}}')
    words = ["items", "count", "t", "--expression-attribute-values", f"file://{tmp_path}/values"]
    assert build_parser().parse_args(words).values == {":a": {"S": "b"}}


def test_without_a_cluster_both_ways_to_name_one_are_told(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    flags = build_parser().parse_args(["items", "count", "t"])
    with pytest.raises(CommandFailed, match="name any other with --admin or --endpoint-url URL"):
        open_endpoint(flags, {}, io.StringIO())


def test_the_digest_of_a_task_stays_the_same_in_later_releases():
    """Stored jobs are found by it. With another digest, a finished update would be applied again."""
    table = {
        "TableName": "orders",
        "TableArn": "arn",
        "TableId": "id",
        "CreationDateTime": 5.5,
        "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
        "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    }
    values = {":s": {"SS": ["b", "a"]}, ":n": {"N": "1.50"}}
    given = Expressions("#a = :n", None, "ADD tags :s", None, {"#a": "a"}, values)
    assert (
        Task(UPDATE, table, given).digest
        == "990a5cc2491a7f2546b3ffaf0cc32d20173dd9fd76a5fbf00d60397554e78bc5"
    )


@pytest.mark.parametrize(
    "text", ['{"pk": "\\u001b", "sk": 1.50}', '{"sk": {"N": "15e-1"}, "pk": {"S": "\\u001b"}}']
)
def test_a_key_is_read_in_both_spellings_and_printed_safely(text):
    printed = key_text(parse_key(text, TYPES))
    assert printed == '{"pk":{"S":"\\u001b"},"sk":{"N":"1.5"}}'
    assert parse_key(printed, TYPES) == json.loads(printed)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a", 'JSON like {"pk":{"S":"..."},"sk"'),
        ('{"pk": "a"}', "JSON like"),
        ('{"pk": 1, "sk": 1}', "pk has the type S"),
        ('{"pk": "", "sk": 1}', "cannot be empty"),
        ('{"pk": "a", "sk": "x"}', "sk is a number"),
        ('{"pk": "\\udcff", "sk": 1}', "pk is UTF-8"),
    ],
)
def test_a_bad_key_is_explained(text, message):
    with pytest.raises(CommandFailed) as failure:
        parse_key(text, TYPES)
    assert message in str(failure.value)


@pytest.mark.parametrize(
    ("table", "units"),
    [
        ({}, 1000),
        ({"ProvisionedThroughput": {"WriteCapacityUnits": 40}}, 10),
        ({"ProvisionedThroughput": {"WriteCapacityUnits": 1}}, 1),
        ({"OnDemandThroughput": {"MaxWriteRequestUnits": -1}}, 1000),
    ],
)
def test_the_default_pace_leaves_most_of_the_capacity(table, units):
    assert default_units(table, "Write") == units


def test_progress_is_redrawn_on_a_terminal_and_erased_before_a_message():
    terminal, times = io.StringIO(), iter([0, 0.1, 1, 2])
    terminal.isatty = lambda: True
    line = ProgressLine(terminal, lambda: next(times))
    for text in ("too early", "one", "two\x07"):
        line.show(text)
    line.say("stays")
    line.clear()
    assert terminal.getvalue() == "one\r\x1b[Ktwo\\u0007\r\x1b[Kstays\n"
