"""The pages of every listing of every service. `test_pages.py` finds the listings, and `scenes.py` fills them."""
