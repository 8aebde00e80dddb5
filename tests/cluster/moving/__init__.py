"""Tables that move between real clusters while they are written."""
