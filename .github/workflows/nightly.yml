# The gate of .ci/release, every night and for each release (docs/understand/releases.md).
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read

jobs:
  parts:
    strategy:
      fail-fast: false
      matrix:
        parts:
          - damage faults upgrade
          - backups cluster timed local
          - commands programs deploy long
          - scenes simulation planted
          - seeds chaos packages
    uses: ./.github/workflows/ci.yml
    with:
      command: .ci/release ${{ matrix.parts }}
