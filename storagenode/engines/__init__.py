"""Engines: ordered key-value stores of a node, on disk (LevelDB) or in memory.

Lives here: the interface and the engines. Never here: a partition, an item, raft.
Read `engine.py` first: it states what every engine guarantees.

    blobs/       keeps large values in files beside LevelDB
    cold_reads/  lets reads that wait for the disk do so in threads
    hidden/      hides the keys from whoever reads the disk
    leveldb/     the engine on LevelDB, and what is known of LevelDB's own files
"""
