"""Tests of one module or a few, in one folder for each package. They are cheap, and start no process."""
