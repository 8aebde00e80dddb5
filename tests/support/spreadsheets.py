"""LibreOffice Calc, and values that it changes when it opens a CSV file and saves it."""

import subprocess
from pathlib import Path

from tests.support.tools import find_tool

# Windows' codes of languages, as LibreOffice's CSV filter takes them.
ENGLISH, GERMAN, FRENCH, SPANISH = 1033, 1031, 1036, 3082
TIMEOUT_S = 120

ENDANGERED_TEXTS = [
    *(
        "007",
        "01234",
        "1234567890123456789",
        "1.23457E+17",
        "1e5",
        "1.50",
        "1,5",
        "1,234",
        "5 ",
        "١٢٣",
    ),
    *("50%", "$5", "5 €", "USD 5", "(5)", "1 1/2", "TRUE", "false", "Wahr", "vrai", "falso"),
    *(
        "1/5/2027",
        "1.5.2027",
        "2027-01-05",
        "2027-01-05T10:00:00.5",
        "12:30",
        "1:30 pm",
        "2027年1月5日",
    ),
    *(
        "Jan 5",
        "MARCH1",
        "5-Jan-27",
        "Tuesday, January 5, 2027",
        "5. März 2027",
        "févr. 2027",
        "5 sty 2027",
        "Mo 5.1.2027",
        "mardi 5 janvier 2027",
    ),
    *("  two blanks", "\ttab", "=1+1", "+49 30", "-1", "@SUM(A1)", "＝1", "'quoted", "'007"),
]
HARMLESS_TEXTS = [
    *(
        "a1",
        "e5",
        "user#007",
        "order-17",
        "market 1",
        "May",
        "true story",
        "12 Main Street",
        "it's 5",
    ),
    *(
        "3f2a9c1e-0000-4000-8000-00000000abcd",
        "2027-01-05T10:00:00Z",
        "Привет 1",
        "#N/A",
        "two\nlines",
        "a ",
    ),
]
NUMBERS = [
    *(
        "0",
        "-7",
        "1.5",
        "1.125",
        "-1234.567",
        "0.125",
        "0.0000000001",
        "12345678901",
        "123456789012345",
    ),
    *("1234567890123456", "-1234567890123456789", "100000000000000000001", "0.1234567890123456789"),
    *("0.000000000000001", "0.00000123456789012345", "9" * 38),
]
ROUNDED = ["1.23456789012346E+018", "1.23457E+17", "-1,23457E+17", "1E+020", "1.2345678901E+11"]
NOT_ROUNDED = ["1.23456789012E+11", "1.5E+10", "1.234567890123456E+18", "1e+20"]


def opened_and_saved(content: bytes, folder: Path, language: int = ENGLISH) -> bytes:
    """Return a CSV file in UTF-8 as Calc saves it, after it has detected dates and other special numbers."""
    (given := folder / "sheet.csv").write_bytes(content)
    (saved := folder / "saved" / given.name).unlink(missing_ok=True)
    subprocess.run(
        [
            find_tool("soffice"),
            f"-env:UserInstallation={(folder / 'profile').as_uri()}",
            "--headless",
            # Commas, double quotes, UTF-8, from line 1, no column types, the language, quotes are no sign of text.
            f"--infilter=CSV:44,34,76,1,,{language},false,true",
            *("--convert-to", "csv:Text - txt - csv (StarCalc):44,34,76"),
            *("--outdir", saved.parent, given),
        ],
        check=True,
        capture_output=True,
        timeout=TIMEOUT_S,
    )
    return saved.read_bytes()
