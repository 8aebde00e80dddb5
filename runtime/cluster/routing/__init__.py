"""The parts of the cluster client: its map, its timer wheel, the search for leaders, forwarding, and `cut_off.py`.

`runtime.cluster.client` makes the attempts and interprets their answers. Read `group_map.py` first.
"""
