# One job for each lane of .ci/run: the gate for each commit, and the soak at night.
# This file is checked with actionlint, and has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"

permissions:
  contents: read

jobs:
  lane:
    name: ${{ matrix.lane }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 60 }}
    strategy:
      fail-fast: false
      matrix:
        lane: [go, clients, deploy, faults]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # earlier releases are built from the history
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v3
      # As root, because the lanes install packages and make network namespaces.
      - env:
          LANE: ${{ matrix.lane }}
          SOAK: ${{ github.event_name == 'schedule' && 'soak' || '' }}
        run: |
          sudo git config --system safe.directory '*'
          sudo env "PATH=$PATH" .ci/run ${SOAK:+"$SOAK"} "$LANE"
