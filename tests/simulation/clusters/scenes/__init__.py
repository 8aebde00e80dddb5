"""Directed scenes for the planted bugs of whole clusters. Each brings about the moment in which a rule matters.

`stage.py` has the cluster that they share. `../mutations/harms.py` says which scene shows which bug.
"""
