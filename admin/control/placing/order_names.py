"""The names of the orders that a storage node can have; `drains.py` says what they mean.

They are apart from it so that commands can read a status without importing every kind of catalog row.
"""

from typing import Final

DRAIN: Final = "drain"
DECOMMISSION: Final = "decommission"
LEFT: Final = "left"
