"""The admin's side of `quorate backup`, `quorate restore` and `quorate backups`.

It has backups of the whole cluster, the planning of an operator's restore, the jobs of both, and verification
(`verifying.py`). These jobs move no items. They create the rows and jobs of single tables' backups and restores
(`admin/control/backups/`), and add what those lack.

Read `catalog/fates.py` and `stored.py` first. Then:

    a backup         `backup_jobs.py`, and `copying.py` for all that is not items
    the schedule     `backup_schedule.py` begins backups, and deletes the expired ones
    between backups  `access_copy.py` keeps identities and policies in the store, `newest_access.py` restores them
    a restore        `planning.py` finds the source, `drafting.py` makes the plan, `restore_jobs.py` carries it out;
                     `protection.py` says when it would open or revive something;
                     `services.py` and `functions.py` plan and add what is not a table
    a verification   `verifying.py` drafts the same plan for `empty_cluster.py`, and reads the items;
                     `verification_pace.py` says how fast, and `evidence.py` makes its record
"""
