"""`quorate apply`: makes live tables match templates, as a client of the public APIs.

    parser.py     the flags
    running.py    the course of the command: read, plan, ask, change, report. Read it first
    settings.py   the kinds of settings
    wanted.py     what templates want of a table
    templates/    reads that from the resources which `cli.seeding` has found
    live.py       what a cluster has of a table
    observing.py  asks the cluster for that
    record.py     the tags that tell a table's stack, and what its template set last time
    rules.py      checks requests as routers will
    planning/     compares wanted with live, and gives the steps
    executing.py  takes the steps, and plans again after each
    report.py     the plan and the result, as text and as JSON

The command keeps nothing outside the tables, so a run that was interrupted is continued by the next.
"""
