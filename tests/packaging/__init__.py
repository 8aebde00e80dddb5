"""What is handed out, as its users get it: these tests try the wheel, `python -m tests.packaging` installs it."""
