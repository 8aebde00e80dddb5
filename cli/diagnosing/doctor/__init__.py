"""`quorate doctor`: checks a machine or a running cluster against the checklist for production.

    verdicts.py         the thresholds, and what a check says
    process_checks.py   the checks of what each process has measured
    cluster_checks.py   the checks that compare processes, or need the catalog
    checklist.py        the list of all checks, and the exit code
    showing.py          the text and the JSON
    machine.py          measures the machine that the command runs on
    key_permissions.py  lists who may use a table but not its KMS key
    running.py          gathers the facts, and prints the result

All but the last three are pure. A running cluster's facts come from `admin.control.diagnosis`. Read `checklist.py`
first.
"""
