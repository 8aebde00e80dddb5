"""What is handed out, as its users get it: the tests here try the wheel, `python -m tests.packaging` installs it."""
