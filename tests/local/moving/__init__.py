"""The commands that move tables in and out, against `quorate local` and other emulators."""
