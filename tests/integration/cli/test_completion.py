"""`quorate --completion`, in a real bash."""

import subprocess

import pytest

from cli.main import main

OFFERS = {
    "slow-": "slow-requests",
    "items de": "delete",
    "restore --dr": "--dry-run",
    "auth mode en": "enforce",
    "router --http-l": "--http-listen",
    "apply temp": "template.yaml",
    "status --data-dir te": "tests",
}


def script(shell, capsys):
    with pytest.raises(SystemExit, match="0"):
        main(["--completion", shell])
    return capsys.readouterr().out


@pytest.mark.needs("bash")
def test_bash_completes_commands_flags_choices_and_paths(tmp_path, capsys):
    (tmp_path / "template.yaml").touch()
    (tmp_path / "tests").mkdir()
    lines = [script("bash", capsys)]
    for typed in OFFERS:
        lines.append(f"COMP_WORDS=(quorate {typed}); COMP_CWORD={len(typed.split())}")
        lines.append('_shtab_quorate; echo "${COMPREPLY[*]}"')
    done = subprocess.run(
        ["bash"], input="\n".join(lines), cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert (done.stdout.splitlines(), done.stderr) == (list(OFFERS.values()), "")


def test_zsh_gets_a_script_with_the_flags_of_subcommands(capsys):
    text = script("zsh", capsys)
    assert text.startswith("#compdef quorate")
    assert "--update-expression[" in text
