"""`quorate items`: counts, deletes or updates the items that match, as a client of DynamoDB's API.

Read `committing.py` first, which explains why no item is changed twice:

    parser.py      the flags
    running.py     from flags to exit code
    tasks.py       checks the expressions, and makes reads and writes of them (pure)
    reading.py     the paced Scan or Query, from stored positions
    committing.py  writes a batch of items together with its position
    jobs.py        what is stored of a job, and the table that holds it
    resuming.py    decides whether a command starts a job, resumes one, or is refused (pure)
    previewing.py  the dry run
    reports.py     what is printed, and the exit codes (pure)
"""
