"""The jobs that make a region's table strong, and regional again."""
