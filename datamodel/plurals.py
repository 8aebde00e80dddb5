"""How messages put a number before a noun."""


def counted(count: float, noun: str, plural: str = "") -> str:
    """Return `1 minute` or `1,200 minutes`. `plural` is for a noun that does not just get an s."""
    return f"{count:,.0f} {noun if round(count) == 1 else plural or noun + 's'}"
