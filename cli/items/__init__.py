"""`quorate items`: counts, deletes or updates the items that match, as a client of DynamoDB's API.

Read `single_writes.py` and `committing.py` first, which explain the two ways to write:

    parser.py      the flags
    running.py     from flags to exit code
    tasks.py       checks the expressions, and makes reads and writes of them (pure)
    repeating.py   whether an update expression can be repeated safely (pure)
    reading.py     the paced Scan or Query, from stored positions
    single_writes.py  writes what can be repeated item by item, and then the position
    committing.py  writes what cannot in batches, each together with its position
    jobs.py        what is stored of a job, and the table that holds it
    resuming.py    decides whether a command starts a job, resumes one, or is refused (pure)
    previewing.py  the dry run
    reports.py     what is printed, and the exit codes (pure)
"""
