"""Makes text safe for a terminal. Keys, names and the messages of other servers may hold anything."""

import json


def printable(text: str) -> str:
    """Return the text with JSON's escapes for every character that could control a terminal."""
    return "".join(each if each.isprintable() else json.dumps(each)[1:-1] for each in text)
