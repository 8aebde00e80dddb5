"""Wall clocks that are wrong, and the stamps that they leave."""
