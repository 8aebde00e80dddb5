"""The parts of the cluster client: its map, its timer wheel, the search for leaders, forwarding, and `cut_off.py`.

`in_flight.py` has the unanswered requests, and `retries.py` limits their repeats under overload.
`page_spread.py` sends large pages to idle replicas.
`runtime.cluster.client` makes the attempts and interprets their answers. Read `group_map.py` first.
"""
