"""Step 6: names the list in which releases up to 0.8.0 have noted their zip files.

It is a topic in the table of triggers, with the form of today's list (`runtime.triggers.store`). Its entries are
copied there, and then deleted. An unused file is deleted only once it is in today's list, so a delay loses nothing.
"""

from typing import Final

OLD_ZIPS: Final = "zips"
