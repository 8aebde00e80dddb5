"""Tables with replicas in several regions: what may be asked of them, and which settings they share.

Lives here: requests on replicas, settings that are the same everywhere and those of single replicas. Never here:
versions of items, and which regions there are (`catalog.regions`). Read `shared_settings.py` first,
then `members.py`, `membership.py` and `next_steps.py`.
"""
