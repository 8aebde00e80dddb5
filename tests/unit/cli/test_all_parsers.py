"""The rules of docs/run/stability.md, held against every flag of every command."""

import argparse
import copy
import re
from pathlib import Path

import pytest

from cli.main import build_parser
from docs import commands_reference, settings_table
from runtime.process.all_settings import SETTINGS
from runtime.settings.flags import FlagParser, environment_name
from tests.support.commands import all_parsers
from tests.upgrade.declared import PROCESSES

OFFERED = Path(__file__).parents[2] / "upgrade" / "offered" / "2978c343.txt"
"""What 1.0.0rc1 offered. Its variables stay, also those of flags that are no settings."""
TEXTS = (
    "42", "3", "0.5", "100000", "123456789012", "a,b", "name", "a=b", "a:1", "a=b:1", "a@b=c:1", "/",
    "eu-west-1", "eu-west-1,us-east-1,us-west-2", "https://example.com", "2026-01-01T00:00:00Z",
    "", "{}", "off", "512", "127.0.0.1", "eu-west-1=https://example.com",
)  # fmt: skip
"""What is tried on each flag that has no choices."""


@pytest.fixture(scope="module")
def parsers():
    return list(all_parsers())


@pytest.fixture(scope="module")
def flags(parsers):
    """Each flag, with the name of its command."""
    assert all(isinstance(each, FlagParser) for each in parsers)
    return [
        (each.prog, action) for each in parsers for action in each._actions if action.option_strings
    ]


class _RaisingParser(FlagParser):
    def error(self, message):
        raise SystemExit(message)


def _result(action, words, text=None):
    """The value of one flag, given these words and this text in its variable."""
    environment = {} if text is None else {environment_name(action): text}
    parser = _RaisingParser(add_help=False, environment=environment)
    parser._add_action(copy.copy(action))
    try:
        return getattr(parser.parse_args(words), action.dest)
    except SystemExit:
        return SystemExit


def test_every_variable_of_every_command_gives_what_its_flag_gives(flags):
    seen, untried = set(), set()
    for command, action in flags:
        if not environment_name(action) or action.default is argparse.SUPPRESS:
            continue
        flag = action.option_strings[-1]
        seen.add(f"{command} {flag}")
        if action.nargs == 0:
            assert _result(action, [], "1") == _result(action, [flag]), (command, flag)
            assert _result(action, [], "0") == _result(action, []), (command, flag)
            continue
        taken = []
        for text in map(str, action.choices or TEXTS):
            if not text and isinstance(action, argparse._AppendAction):
                continue  # an empty variable is no use of it
            typed = _result(action, [flag, text])
            assert _result(action, [], text) == typed, (command, flag, text)
            if typed is not SystemExit:
                taken.append(text)
                if isinstance(action, argparse._ExtendAction):
                    typed = _result(action, [flag, taken[0], flag, text])
                assert _result(action, [flag, text], taken[0]) == typed, (command, flag, text)
            if len(taken) == 2:
                break
        if not taken:
            untried.add(flag)
    assert untried == {"--region-tls"}  # it reads certificates, so only its refusals are compared
    assert {
        "quorate rewind --partition-key",
        "quorate local --seed",
        "quorate apply --parameter",
    } <= seen


def test_no_repeated_flag_is_dropped_in_silence(flags, capsys):
    for command, action in flags:
        if action.nargs == 0 or command == "quorate":
            continue
        # Without its checks every flag takes these values. The second use has the flag's other name, if any.
        unchecked = copy.copy(action)
        unchecked.type, unchecked.choices = lambda text: [text], None
        found = _result(
            unchecked, [action.option_strings[0], "one", action.option_strings[-1], "two"]
        )
        is_told = "is given twice" in capsys.readouterr().err
        has_both = "one" in str(found) and "two" in str(found)
        assert [found is SystemExit, is_told, has_both].count(True) == 1, (command, action.dest)


def test_only_settings_get_new_variables(flags):
    offered, settings = set(OFFERED.read_text().splitlines()), {each.variable for each in SETTINGS}
    for command, action in flags:
        name = environment_name(action)
        is_setting = name in settings and command.split()[-1] in (*PROCESSES, "up")
        # A new command finds its cluster as `status` does.
        known = f"variable {command} {name}", f"variable quorate status {name}"
        assert not name or is_setting or not offered.isdisjoint(known), "use typed_only"


def test_every_duration_and_size_takes_units(flags):
    same = {
        "seconds": ("1 min", 60), "ms": ("0.2s", 200), "hours": ("2d", 48), "days": ("1w", 7),
        "bytes": ("64MiB", 64 << 20), "mb": ("1 GiB", 1024), "gb": ("1TB", 1024), "item_bytes": ("4KB", 4096),
        "stream_retention": ("1d", 86_400),
    }  # fmt: skip
    for command, action in flags:
        names = (action.dest, str(action.metavar).lower(), action.dest.rpartition("_")[2])
        for text, number in [same[name] for name in names if name in same][:1]:
            assert action.type(text) == action.type(str(number)) == number, (command, action.dest)


def test_the_numbers_that_the_page_of_settings_shows_can_be_typed():
    for setting in SETTINGS:
        if type(setting.default) in (int, float) and not setting.default_text:
            setting.add_to(parser := FlagParser(environment={}))
            typed = parser.parse_args([setting.flag, settings_table._default_of(setting)])
            assert getattr(typed, setting.dest) == setting.default


def test_the_page_of_commands_shows_what_the_help_does():
    page = commands_reference.render()
    assert not re.search(r"%[(%]", page)
    assert "| `--to, --endpoint-url URL` |" in page
    for command, has_none in (("rewind", True), ("restore", False)):
        section = page.partition(f"## quorate {command}\n")[2].partition("\n## ")[0]
        assert f"| `--dry-run`{'†' * has_none} |" in section


def test_the_section_of_each_command_names_all_its_flags(flags):
    """A flag that several commands share has only one row, and the others must still name it."""
    sections = dict(re.findall(r"^##+ (.*)\n((?:(?!#).*\n)*)", commands_reference.render(), re.M))
    shared = sections["Choosing a cluster"]
    for command, action in flags:
        if command == "quorate" or action.dest == "help" or action.help == argparse.SUPPRESS:
            continue
        section = sections[command].replace("(#choosing-a-cluster).", shared)
        if "[Settings](settings.md) lists its flags" not in section:
            assert re.search(rf"`{action.option_strings[0]}[` ,]", section), (command, action.dest)


def test_an_empty_selection_is_not_taken_for_everything(monkeypatch, capsys):
    monkeypatch.setenv("QUORATE_PARTITION_KEY", "")
    with pytest.raises(SystemExit, match="2"):
        build_parser(command="rewind").parse_args(["rewind", "orders", "--to", "5m", "--yes"])
    assert "QUORATE_PARTITION_KEY is empty" in capsys.readouterr().err
