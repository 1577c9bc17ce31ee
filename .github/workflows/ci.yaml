# One job for each lane of .ci/run. This file is checked with actionlint, and has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  lane:
    name: ${{ matrix.lane }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        lane: [go, clients, deploy, faults]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # earlier releases are built from the history
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - if: matrix.lane != 'clients'
        uses: mamba-org/setup-micromamba@v2
      # As root, because the lanes install packages and make network namespaces.
      - env:
          LANE: ${{ matrix.lane }}
        run: |
          sudo git config --system safe.directory '*'
          sudo env "PATH=$PATH" STEPS='.*' .ci/run "$LANE"
