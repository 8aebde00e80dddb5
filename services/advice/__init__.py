"""What the traffic of the last days would cost on AWS, and what this cluster's operator should look at.

Lives here: the deciding, from figures that are passed in. Never here: reading history, permissions, or layout.

    prices.py                a price list; prices.json is the one that ships
    replay.py                minutes of traffic, played through auto scaling and burst capacity
    usage.py                 what a table or an index used, and would have held under each plan
    coverage.py              which of the days the history covers
    costs.py                 the price of that
    findings.py              a piece of advice, and how its figures are written
    commands.py              the shell commands that findings offer
    savings.py               cheaper settings of a table
    problems.py              throttles, large items, unused tables and indexes
    hot_keys.py              partition keys with a large part of the load
    nodes.py                 headroom of storage nodes, and when their disks are full

Read `usage.py` first, then `costs.py`.
"""
