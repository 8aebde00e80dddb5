"""The pages of tables and items. `using.py` has what their tests share.

`make console` runs them all.
"""
