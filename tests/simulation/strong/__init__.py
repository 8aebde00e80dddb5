"""Strong tables in three simulated regions, with the stretch cluster that spans them.

links.py         the network between the regions
installation.py  the four clusters, and what a scene does with them
"""
