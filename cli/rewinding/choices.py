"""Which items a rewind puts back, and how much of each."""

import argparse
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from cli.base.failures import CommandFailed
from cli.client.keys import key_text, parse_key_value
from cli.rewinding.key_files import read_keys, read_whole_keys
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item


@dataclass(frozen=True, slots=True)
class Choice:
    """What the flags choose. Keys are named as `key_text` shows them.

    Attributes:
        partition_keys: Those whose changes are read, by their names; empty for the whole table.
        whole_keys: The only items that count; empty for all under the partition keys.
        attribute: The only attribute that goes back; empty for whole items.
        undo: Which changes are undone if the attribute had several; None leaves such an item alone.
    """

    partition_keys: Mapping[str, AttributeValue] = field(default_factory=dict)
    whole_keys: frozenset[str] = frozenset()
    attribute: str = ""
    undo: Literal["last", "all"] | None = None

    def has(self, key: Item) -> bool:
        """Whether an item under the partition keys is chosen."""
        return not self.whole_keys or key_text(key) in self.whole_keys

    @property
    def narrowing(self) -> list[str]:
        """What tells it from another choice under the same partition keys."""
        return [*sorted(self.whole_keys), *([f"={self.attribute}"] if self.attribute else [])]


def choice_of(flags: argparse.Namespace, types: Mapping[str, str]) -> Choice:
    """Return the choice in a table whose key attributes have these types. Raises `CommandFailed`."""
    _check(flags, types)
    name, kind = next(iter(types.items()))
    keys = [] if flags.keys_from is None else read_whole_keys(flags.keys_from, types)
    texts = list(flags.partition_keys)
    if flags.partition_keys_from is not None:
        texts += read_keys(flags.partition_keys_from, kind)
    values = [*(key[name] for key in keys), *(parse_key_value(each, name, kind) for each in texts)]
    return Choice(
        {key_text({name: value}): value for value in values},
        frozenset(map(key_text, keys)),
        flags.attribute or "",
        flags.undo,
    )


def _check(flags: argparse.Namespace, types: Mapping[str, str]) -> None:
    if flags.keys_from is not None and (flags.partition_keys or flags.partition_keys_from):
        raise CommandFailed("choose items either by --keys-from or by their partition keys")
    if flags.attribute is not None:
        # An unset variable of the shell must not widen the rewind to whole items.
        if (
            not flags.attribute
            or flags.attribute.encode(errors="ignore").decode() != flags.attribute
        ):
            raise CommandFailed("--attribute needs the name of an attribute, in UTF-8")
        if flags.attribute in types:
            raise CommandFailed(
                f"{flags.attribute} is a key of {flags.table}, and no write changes a key."
                " To put back whole items, leave --attribute out"
            )
    if flags.undo and (flags.attribute is None or flags.until is None):
        raise CommandFailed(
            "--undo needs --attribute, and as --until a time at which the items were still wrong."
            " Otherwise it would also undo a write that has mended one since"
        )
