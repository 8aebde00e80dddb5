"""The error for files that cannot be used."""


class SeedError(Exception):
    """The seed cannot be used. The message begins with the file and the place in it."""

    def __init__(self, place: object, problem: object) -> None:
        super().__init__(f"{place}: {problem}")
