"""What the console shows of the cluster. Routers relay its calls to the acting admin, and all of them only read.

relay.py     serves the calls behind the admin's gate; read it first
views.py     assembles what answers them
survey.py    what the nodes say of each partition, shared by all viewers
overview.py  the first page
findings.py  what needs attention
heat.py      samples busy tables and makes their heat maps; `tables/heat_frames.py` has the arithmetic
job_log.py   running jobs, and those that have ended
trail.py     the newest events of the audit trail
"""
