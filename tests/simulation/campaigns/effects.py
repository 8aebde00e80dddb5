"""Counts the effects of faults, as opposed to the attempts to cause them."""

from collections import Counter

REACHED: Counter[str] = Counter()
"""How often this process has seen each effect, and has passed each code probe."""


def took_effect(name: str) -> None:
    """Count an effect that a run has seen. A campaign fails unless it sees every effect.

    The name must be a string literal, since a campaign finds the effects in the source.
    """
    REACHED[name] += 1
