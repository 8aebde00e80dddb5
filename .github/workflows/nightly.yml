# All parts of .ci/release, every night and for each release (docs/understand/releases.md).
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
          - cluster timed faults damage
          - backups commands scenes
          - programs deploy upgrade
          - simulation planted planted-operator planted-regions
          - many-tables long chaos
          - pythons packages
          # These add up what they reach in a file, so they share a machine.
          - seeds-1 seeds-2 seeds-3 seeds-4 seeds-5
    uses: ./.github/workflows/ci.yml
    with:
      command: .ci/release ${{ matrix.parts }}
