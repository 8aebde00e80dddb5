"""What an admin gathers for `quorate doctor`. It judges nothing: the command does.

inspections.py    opens an inspection of the processes that the catalog or `--catalog` names
examination.py    asks every process for its measurements; the command does so itself if no admin can
catalog_facts.py  what the catalog says about tables, backups and keys
bundle.py       asks every process for its part of a support bundle
service.py        the answer to the call `Diagnose`
discovery.py      tells a command which cluster this is, and where its routers serve
audit_search.py   merges the audit trails of all processes, for `quorate audit`; `audit_gaps.py` says what they lack
slow_requests.py  gathers the slow requests of all routers, for `quorate slow-requests` and the console
"""
