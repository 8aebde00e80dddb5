"""The few tests of `make test` that show the whole product at work. The slow tests go into depth on each."""
