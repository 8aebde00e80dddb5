"""`quorate rewind` and `quorate history`: a table's past, read from its archive and put back by ordinary writes.

    parser.py     the flags of `quorate rewind`
    running.py    a rewind from its flags to its exit code
    starts.py     the file that lets a second run go on where the first one started
    choices.py    which items go back, and how much of each
    key_files.py  the files of keys
    deciding.py   what a rewind does with one item
    tables.py     what that depends on, read from the live table
    plans.py      the writes of a rewind, all of which are known before the first is sent
    report.py     what a rewind would do or has done, as text and JSON
    history/      `quorate history`

Read `running.py` first. docs/decisions/0025 explains why no write of another client is lost.
"""
