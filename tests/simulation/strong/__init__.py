"""Strong tables in three simulated regions, with the stretch cluster that spans them.

Scenes use the first two modules. The others are the simulator `strong`; read `play.py` first.

    links.py         the network between the regions
    installation.py  the four clusters, and what a scene does with them
    play.py          one run
    clients.py       clients of items and of transactions, in all regions
    faults.py        what goes wrong
    lost_regions.py  what must hold when the only fault is a lost region
    streams.py       what must hold of streams
    checks.py        what must hold of votes, and of all clusters in the end
    scenes.py        directed scenes that find the planted bugs
    mutations.py     the planted bugs
    set_backs/       another simulator, in which the catalogs go back in time
"""
