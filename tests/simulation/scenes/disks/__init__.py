"""Scenes of what storage nodes find on their disks: after a crash, and after damage."""
