"""Stops, moves and resumes the application's writers: by asking a person, or by the commands of a script."""

import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TextIO

from cli.base.failures import CommandFailed


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """The application's clients, as far as the switch can reach them.

    Attributes:
        stop_writers: The shell command that stops the writers, or empty.
        resume_writers: The one that lets them go on at the old side, or empty.
        move_clients: The one that starts all clients at the new side, or empty.
        are_stopped: Whether the writers were stopped before the switch began.
        answers: Where a person answers, if neither a command nor `are_stopped` is given.
        environment: The variables that the commands get.
        say: Prints a line.
        output: The file descriptor for what the commands print, if not stdout's.
    """

    stop_writers: str
    resume_writers: str
    move_clients: str
    are_stopped: bool
    answers: TextIO
    environment: Mapping[str, str]
    say: Callable[[str], None]
    output: int | None = None

    def stop(self, old_url: str) -> None:
        """Return when the writers are said to have stopped. Raises `CommandFailed` if they are not."""
        if self.stop_writers:
            self.say("Stopping the writers.")
            self._run("--stop-writers", self.stop_writers)
        elif not self.are_stopped:
            self.say(f"STOP THE WRITERS at {old_url} now. Then press Enter, or type no to give up.")
            answer = self.answers.readline()
            if not answer or answer.strip().lower() not in ("", "y", "yes"):
                raise CommandFailed("the switch was given up at the prompt")

    def resume(self) -> None:
        """Let the writers go on at the old side. Raises `CommandFailed` if the command fails."""
        if self.resume_writers:
            self.say("Resuming the writers.")
            self._run("--resume-writers", self.resume_writers)

    def move(self, new_url: str) -> None:
        """Send the clients to the new side. Raises `CommandFailed` if the command fails."""
        self.say(f"SWITCHED: move the clients to {new_url} now.")
        if self.move_clients:
            self._run("--move-clients", self.move_clients)

    def _run(self, flag: str, command: str) -> None:
        try:
            code = subprocess.run(
                command, shell=True, env=self.environment, stdout=self.output, check=False
            ).returncode
        except OSError as error:
            raise CommandFailed(f"the command of {flag} cannot be run: {error}") from None
        if code:
            # The command is not repeated: it may hold a secret.
            raise CommandFailed(f"the command of {flag} has failed with exit code {code}")
