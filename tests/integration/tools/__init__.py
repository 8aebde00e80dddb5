"""Tests of the checkers and runners that other tests rely on."""
