"""Flags that are environment variables too."""

import argparse
import copy

import pytest

from runtime.settings.flags import FlagParser, address_list, environment_name, listen_address
from runtime.settings.general import INSECURE, LOG_FORMAT
from tests.upgrade.declared import PROCESSES, parser_of


def _parser(**environment: str) -> FlagParser:
    parser = FlagParser(prog="thing", environment=environment)
    parser.add_argument("--http-listen", type=listen_address, required=True)
    parser.add_argument("--routers", type=int, default=1)
    parser.add_argument_group("more").add_argument("--catalog", type=address_list)
    INSECURE.add_to(parser)
    LOG_FORMAT.add_to(parser)
    return parser


def test_environment_fills_what_the_command_line_leaves_out():
    flags = _parser(
        QUORATE_HTTP_LISTEN="127.0.0.1:1",
        QUORATE_ROUTERS="3",
        QUORATE_INSECURE="true",
        QUORATE_LOG_FORMAT="json",
        QUORATE_CATALOG="a:1, b:2",
    ).parse_args(["--routers", "2"])
    assert flags.http_listen == "127.0.0.1:1"
    assert flags.routers == 2
    assert flags.insecure is True
    assert flags.log_format == "json"
    assert flags.catalog == ["a:1", "b:2"]


def test_defaults():
    flags = _parser(QUORATE_INSECURE="0").parse_args(["--http-listen", "127.0.0.1:1"])
    assert (flags.routers, flags.insecure, flags.log_format, flags.catalog) == (
        1,
        False,
        "auto",
        None,
    )


@pytest.mark.parametrize(
    ("environment", "message"),
    [
        ({}, "required: --http-listen"),
        ({"QUORATE_HTTP_LISTEN": "nowhere"}, "QUORATE_HTTP_LISTEN: 'nowhere': expected host:port"),
        ({"QUORATE_ROUTERS": "many"}, "QUORATE_ROUTERS: invalid int value: 'many'"),
        ({"QUORATE_INSECURE": "perhaps"}, "QUORATE_INSECURE: expected true or false"),
        ({"QUORATE_LOG_FORMAT": "xml"}, "QUORATE_LOG_FORMAT: 'xml' is none of json, text, auto"),
        ({"QUORATE_CATALOG": ","}, "QUORATE_CATALOG: expected host:port,host:port"),
    ],
)
def test_bad_environment_is_an_error_that_names_the_variable(environment, message, capsys):
    with pytest.raises(SystemExit) as ending:
        _parser(**environment).parse_args([])
    assert ending.value.code == 2
    assert message in capsys.readouterr().err


def test_help_tells_the_rule_once():
    parser = _parser()
    parser.format_help()
    assert parser.format_help().count("QUORATE_SOME_FLAG") == 1


def test_abbreviations_are_refused(capsys):
    with pytest.raises(SystemExit):
        _parser().parse_args(["--http", "127.0.0.1:1"])


TEXTS = (
    "42", "3", "0.5", "100000", "123456789012", "a,b", "name", "a=b", "a:1", "a=b:1", "a@b=c:1", "/",
    "eu-west-1", "eu-west-1,us-east-1,us-west-2", "https://example.com", "2026-01-01T00:00:00Z",
    "", "{}", "off", "512", "127.0.0.1", "eu-west-1=https://example.com",
)  # fmt: skip
"""What is tried on each flag that has no choices."""


def _all_flags(parser):
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, below in action.choices.items():
                yield from _all_flags(parser_of(name) if name in PROCESSES else below)
        elif (
            isinstance(parser, FlagParser)
            and environment_name(action)
            and action.default is not argparse.SUPPRESS
        ):
            yield parser.prog, action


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


def test_every_variable_of_every_command_gives_what_its_flag_gives():
    seen, untried = set(), set()
    for command, action in _all_flags(parser_of()):
        flag = action.option_strings[-1]
        seen.add(f"{command} {flag}")
        if action.nargs == 0:
            assert _result(action, [], "1") == _result(action, [flag]), (command, flag)
            assert _result(action, [], "0") == _result(action, []), (command, flag)
            continue
        taken = []
        for text in map(str, action.choices or TEXTS):
            if not text and isinstance(action, argparse._AppendAction):
                continue  # see the next test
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


def test_an_empty_variable_is_no_use_of_a_repeatable_flag():
    parser = FlagParser(environment={"QUORATE_ONLY": ""})
    parser.add_argument("--only", action="append", default=[])
    assert parser.parse_args([]).only == []
