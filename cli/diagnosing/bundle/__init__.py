"""`quorate doctor --bundle`: one archive for someone who could help, without secrets, keys or items.

    running.py   gathers from the cluster, and writes the file
    fields.py    the allow list of the admin's answers and the doctor's findings
    status.py    the files that are made of the cluster's status
    archive.py   the zip file and its table of contents

Processes filter their own parts (`runtime.inspection.bundle`). Read `running.py` first.
"""
