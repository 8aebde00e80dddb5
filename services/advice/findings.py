"""A piece of advice, and how its figures are written."""

from dataclasses import dataclass
from datetime import UTC, datetime

from datamodel.plurals import counted as counted


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """A recommended action, with its reason.

    Attributes:
        kind: An identifier for programs, such as `unused_index`.
        is_urgent: Whether requests fail, or soon will.
        title: What was found, in a line.
        reason: The figures behind it, and what the command does.
        command: The command, for a POSIX shell.
        table_name, index_name, node_name: What it is about; empty where that does not apply.
        keys: Partition keys that it is about. They are users' data, and appear in no other member.
    """

    kind: str
    is_urgent: bool = False
    title: str
    reason: str
    command: str
    table_name: str = ""
    index_name: str = ""
    node_name: str = ""
    keys: tuple[str, ...] = ()


def subject(table_name: str, index_name: str) -> str:
    """Name a table or index, such as `table orders` or `index by_day of table orders`."""
    return f"index {index_name} of table {table_name}" if index_name else f"table {table_name}"


def money(value: float, currency: str) -> str:
    """Format a sum, such as `$37.80` or `37.80 EUR`. A sum below a cent is not shown as zero."""
    sign, number = ("<", "0.01") if 0 < value < 0.005 else ("", f"{value:,.2f}")
    return f"{sign}${number}" if currency == "USD" else f"{sign}{number} {currency}"


def moment(unix_s: float) -> str:
    """Format a Unix time to the minute."""
    return f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%d %H:%M} UTC"
