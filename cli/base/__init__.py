"""How every command meets its user. Read `messages.py` first.

    messages.py    where a command writes, and why it fails
    consent.py     what a command needs before it destroys or overwrites
    progress.py    how far the work is, and what it waits for
    terminal.py    aligned tables, and messages as JSON
    escaping.py    text that cannot control a terminal
    encodings.py   text in a locale that is not UTF-8
    refusals.py    the JSON of a command that fails without a result
    times.py       times as users type them
    signals.py     Ctrl-C and its like
    failures.py    the exceptions and exit codes that end a command
    collecting.py  Python's collector of cycles, while many items are held

Flags and their variables are read by `runtime/settings/flags.py`, as for the processes.
"""
