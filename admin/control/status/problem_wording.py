"""How `quorate status`, `doctor` and the console word a problem of the verdict on health. Pure."""

from proto import admin_pb2


def headline(problem: admin_pb2.Problem) -> str:
    """Return the cause as a title. One that begins with a process's name keeps that as it is."""
    first, _, rest = problem.cause.partition(" ")
    return f"{first.capitalize()} {rest}" if first in ("a", "an", "no", "the") else problem.cause


def concerned(problem: admin_pb2.Problem) -> list[str]:
    """Return a sentence on the tables and one with the details, where there are any. They hold users' names."""
    more = problem.table_count - len(problem.tables)
    tables = ", ".join(problem.tables) + f" and {more:,} more" * bool(more)
    return [f"This concerns {tables}."] * bool(tables) + [f"{problem.detail}."] * bool(
        problem.detail
    )


def explanation(problem: admin_pb2.Problem) -> list[str]:
    """Return the sentences between the cause and the next step."""
    return [problem.effect] * bool(problem.effect) + concerned(problem)


def next_step(problem: admin_pb2.Problem) -> str:
    """Return the next step with its command, for a terminal."""
    if not problem.command:
        return problem.next_step
    return f"{problem.next_step.removesuffix('.')}: `{problem.command}`"
