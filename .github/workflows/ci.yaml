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
      # The runner's own Maven is too old for the clients, so it only fetches this one.
      - working-directory: ${{ runner.temp }}
        env:
          MAVEN_VERSION: 3.10.3
        run: |
          mvn -B -q dependency:unpack "-Dartifact=org.apache.maven:apache-maven:$MAVEN_VERSION:tar.gz:bin" "-DoutputDirectory=$PWD"
          echo "$PWD/apache-maven-$MAVEN_VERSION/bin" >>"$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v3
      # As root, because the lanes install packages and make network namespaces.
      - env:
          LANE: ${{ matrix.lane }}
          SOAK: ${{ github.event_name == 'schedule' && 'soak' || '' }}
        run: |
          sudo git config --system safe.directory '*'
          sudo env "PATH=$PATH" .ci/run ${SOAK:+"$SOAK"} "$LANE"
