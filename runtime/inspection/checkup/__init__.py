"""What a process, or a machine on which none runs yet, measures for `quorate doctor`.

    measurements.py  the questions and the answers
    topics.py        answers the questions
    disks.py         times syncs, and finds a folder's file system
    stores.py        tries the backup store

Nothing here has a threshold: `cli.diagnosing.doctor` judges. Read `measurements.py` first.
"""
