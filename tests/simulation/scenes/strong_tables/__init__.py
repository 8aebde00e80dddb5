"""Directed scenes of strong tables, on the three regions of `tests.simulation.strong.installation`."""
