"""Command prefixes that prepare a child process, in place of `preexec_fn`.

With `preexec_fn`, Python makes a real fork. If an earlier test has used gRPC, that starts its threads in
the child, and now and then aborts it when Python closes their descriptors.
"""

import sys


def _prefix(statement: str) -> tuple[str, ...]:
    return (
        sys.executable,
        "-c",
        f"import os, sys\n{statement}\nos.execvp(sys.argv[1], sys.argv[1:])",
    )


# The product's `die_with_parent` cannot serve here: it takes the process that calls it for the parent.
DYING_WITH_PARENT = _prefix(
    "import ctypes, signal\n"
    "PR_SET_PDEATHSIG = 1\n"
    "if sys.platform == 'linux': ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)"
)
"""On Linux, the command is killed when the test's process ends."""
INTERRUPTIBLE = _prefix("import signal; signal.signal(signal.SIGINT, signal.SIG_DFL)")
"""The command gets SIGINT also where a shell's `&` has made the tests ignore it."""
