"""The rule of consent: a typed flag, or a person's answer, and nothing else."""

import io
import sys

import pytest

from cli.base.consent import add_consent, demand_consent
from cli.base.failures import CommandFailed
from runtime.settings.flags import FlagParser


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.parametrize(
    ("stdin", "err", "failure"),
    [
        (Terminal("y\n"), Terminal(), ""),
        (Terminal("\n"), Terminal(), "not confirmed"),
        (Terminal(""), Terminal(), "not confirmed"),
        (io.StringIO("y\n"), Terminal(), "it loses a. If that is what you mean, give --lose a"),
        (Terminal("y\n"), io.StringIO(), "give --lose a"),
        (None, Terminal(), "give --lose a"),
    ],
)
def test_only_a_person_at_a_terminal_can_stand_for_the_flag(monkeypatch, stdin, err, failure):
    monkeypatch.setattr(sys, "stdin", stdin)
    demand_consent("it loses a", "--lose a", err, is_given=True)
    assert not err.getvalue()
    if failure:
        with pytest.raises(CommandFailed, match=failure):
            demand_consent("it loses a", "--lose a", err, is_given=False)
    else:
        demand_consent("it loses a", "--lose a", err, is_given=False)
        assert err.getvalue() == "quorate: it loses a\nGo on? [y/N] "


def test_a_variable_in_place_of_the_flag_is_refused(capsys):
    def parse(text, *words):
        parser = FlagParser(environment={"QUORATE_LOSE": text})
        add_consent(parser, "--lose", "lose it")
        return parser.parse_args(words).lose

    assert (parse("1", "--lose"), parse("0"), parse("")) == (True, False, False)
    with pytest.raises(SystemExit, match="2"):
        parse("1")
    assert "QUORATE_LOSE cannot stand for --lose" in capsys.readouterr().err
