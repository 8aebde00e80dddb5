"""Tables and items from a project's files, for `quorate seed` and `quorate local --seed`.

`reading.py` recognises each file and hands it to the module of its kind. `seed.py` has the result, and `running.py`
sends it to a cluster, with the protection that `protection.py` finds, and after `existing.py` has looked at the
tables there. `cli/templates/` reads CloudFormation and its relatives. Tables are
validated by the router, in AWS's words.
"""
