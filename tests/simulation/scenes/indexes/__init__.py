"""Scenes of global indexes: their pace, their progress, and their scheduled comparison."""
