"""The parts of `quorate copy --follow`."""
