"""Strong tables on real processes: three regions and their stretch cluster."""
