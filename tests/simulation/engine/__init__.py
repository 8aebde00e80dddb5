"""A storage node's whole engine, on LevelDB and real files, against a dictionary.

play.py        runs a seed in a new interpreter
lives.py       forks one process after another on the same directory
workload.py    what such a process writes and reads
model.py       the keys, the history of writes, and what a read must return
disk.py        kills, and what a power cut takes from the files
thresholds.py  the constants that each process draws
scenes.py      directed lives, for bugs that random ones seldom show
mutations.py   the planted bugs
"""
