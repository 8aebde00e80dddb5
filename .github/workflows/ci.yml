name: CI
on:
  push:
    branches: ["**"]  # for a tag, release.yml calls this workflow
  pull_request:
  workflow_call:
    inputs:
      command:
        description: What to run instead of .ci/run
        type: string
permissions:
  contents: read
concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}-${{ inputs.command }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.command && 160 || 45 }}
    container:
      # .ci/release wants Debian 12, root and Node.js. Tests make mounts, namespaces and packet filter rules.
      image: node:22-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0  # upgrade tests run earlier commits
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          post-cleanup: none
      - name: Prepare the container
        run: |
          apt-get update -qq
          apt-get install -qq --no-install-recommends python3-venv python3-dev
          git config --system --add safe.directory '*'  # the checkout belongs to the runner's user
      - run: bash -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command || '.ci/run' }}
