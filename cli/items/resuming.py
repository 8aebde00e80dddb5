"""Decides whether a command starts a job, resumes one, or is refused. Pure.

The rules keep a user from applying an update twice by mistake: by typing it a little differently after a crash, by
adding or leaving out `--job`, or by repeating a command that was killed just as it ended.
"""

from collections.abc import Sequence
from typing import Final

from cli.base.failures import CommandFailed
from cli.items.jobs import Job
from cli.items.tasks import COUNT, UPDATE, Task
from datamodel.formatting import iso_time

NAME_DIGITS: Final = 12
"""The hexadecimal digits of the digest in a job's default name: enough that two never meet in one table."""


def default_name(task: Task) -> str:
    """Return the name of a job that the user has not named."""
    return f"{task.action}-{task.digest[:NAME_DIGITS]}"


def find_job(jobs: Sequence[Job], task: Task, name: str | None) -> Job | None:
    """Return the job that the command is about, or None if it starts a new one. `name` is that of `--job`.

    Raises `CommandFailed` if the command may do neither.
    """
    digest, former = task.digest, task.former_digest
    # A key conversion spoils the positions of an unfinished job, but what a finished one has done stays done.
    same = [
        each
        for each in jobs
        if each.digest == digest or (each.digest == former and each.finished_at)
    ]
    unfinished = next((each for each in same if not each.finished_at), None)
    named = next((each for each in jobs if each.name == (name or default_name(task))), None)
    if named is not None and named not in same:
        raise CommandFailed(
            f"the job {named.name} was started with other arguments, or on an earlier table of this name"
            f" ({named.action}; {named.summary}). Give the same expressions, names, values and file, or another"
            " --job"
        )
    if name is not None:
        if named is None and unfinished is not None and task.action != COUNT:
            raise CommandFailed(
                f"the job {unfinished.name} does the same, and is not finished: resume it with --job"
                f" {unfinished.name}"
            )
        return named
    if unfinished is not None:
        return unfinished
    if same and task.action == UPDATE:
        last = max(same, key=lambda each: each.finished_at)
        raise CommandFailed(
            f"this update was finished at {iso_time(last.finished_at)}, as the job {last.name}, and is not"
            f" repeated. `--job {last.name}` shows its result; a new name applies it once more"
        )
    for other in jobs:
        if not other.finished_at and other.action != COUNT:
            raise CommandFailed(
                f"the job {other.name} is not finished, and has other arguments ({other.action};"
                f" {other.summary}), or began before the table was replaced or converted. Resume it with the"
                " command that started it, give it up with `quorate items forget"
                f" {task.table_name} {other.name}`, or name a separate job with --job"
            )
    return None
