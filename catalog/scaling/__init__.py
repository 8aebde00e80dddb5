"""What Application Auto Scaling stores. `services.scaling` has its API and its decisions.

targets.py     scalable targets with their policies and scheduled actions; read it first
activities.py  the history of what was done
rows.py        how both are stored
"""
