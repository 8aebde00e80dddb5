"""`quorate history`: the versions of one item, and putting one of them back.

    parser.py       its flags
    running.py      the command from its flags to its exit code
    versions.py     what each write did to the item, and which version it had at a time
    differences.py  what differs between two items
    report.py       versions as text and JSON

The admin reads the versions from the archive (`admin/control/backups/past/`). Read `running.py` first.
"""
