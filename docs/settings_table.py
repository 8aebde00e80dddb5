"""Writes the tables of docs/run/settings.md from `runtime.process.all_settings`.

The page itself says how the settings are grouped: a comment `<!-- flags: --one --other -->` names the flags of the
table below it. Run as `python -m docs.settings_table`, or with `make coverage-doc`.
"""

import re
from collections import Counter
from pathlib import Path
from typing import Any

from docs.markdown_text import as_markdown, table
from runtime.process.all_settings import SETTINGS
from runtime.settings.setting import PROCESSES, OneOf, Setting, in_larger_unit, switch

OUTPUT = Path(__file__).resolve().parent / "run" / "settings.md"

_GROUP = re.compile(r"(<!-- flags: ([^>]*) -->\n)\n?(?:\|.*\n)*")
_UNIT_SYMBOLS = {"SECONDS": " s", "MS": " ms", "MB": " MB", "DAYS": " days"}


def render() -> str:
    """Return the page, with its tables as they should be.

    Raises:
        ValueError: The comments of the page do not name each flag exactly once.
    """
    page = OUTPUT.read_text()
    placed = Counter(flag for _, flags in _GROUP.findall(page) for flag in flags.split())
    known = Counter({setting.flag for setting in SETTINGS})
    if wrong := (placed - known) + (known - placed):
        raise ValueError(
            f"each flag must be in one `<!-- flags: -->` comment of {OUTPUT.name}: check {', '.join(wrong)}"
        )
    return _GROUP.sub(lambda group: f"{group[1]}\n{_table_of(group[2].split())}", page)


def _table_of(flags: list[str]) -> str:
    """Return a row for each flag, or several where its meaning or default differs by process."""
    rows = [_row_of(setting) for flag in flags for setting in SETTINGS if setting.flag == flag]
    return table(("Flag", "Processes", "Default", "Meaning"), rows)


def _row_of(setting: Setting[Any]) -> tuple[str, ...]:
    processes = "all" if set(setting.of) == set(PROCESSES) else ", ".join(setting.of)
    flag = f"`{setting.flag}`"
    if isinstance(setting.kind, OneOf):
        flag += " " + ", ".join(f"`{word}`" for word in setting.kind.words)
    elif setting.unit:
        flag += f" `{setting.unit}`"
    return flag, processes, _default_of(setting), as_markdown(setting.help)


def _default_of(setting: Setting[Any]) -> str:
    default = setting.default
    if setting.is_required:
        return "required"
    if setting.default_text:
        return as_markdown(setting.default_text)
    if setting.kind is switch:
        return "off"
    if isinstance(default, int | float):
        plain = f"{default:.15g}{_UNIT_SYMBOLS.get(setting.unit or '', '')}"
        return in_larger_unit(default, setting.unit) or plain
    return f"`{default}`" if default else "none"


if __name__ == "__main__":
    OUTPUT.write_text(render())
