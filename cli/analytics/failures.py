"""How `quorate parquet` and `quorate sql` fail."""


class AnalysisFailed(Exception):
    """The command cannot go on. The arguments are the lines of a message for the user."""
