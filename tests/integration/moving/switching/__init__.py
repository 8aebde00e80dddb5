"""`quorate switch` between two awkward sources, in this process. `stage.py` sets the scene."""
