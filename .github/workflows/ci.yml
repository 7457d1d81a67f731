name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    env:
      CHROMIUM: /usr/bin/google-chrome # Ubuntu's Chromium is a snap
      EVERYTHING: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - if: env.EVERYTHING == 'false'
        run: PYTHON=python3.11 .ci/run
        timeout-minutes: 35
      - if: env.EVERYTHING == 'true'
        uses: mamba-org/setup-micromamba@v2
      # The tests of containers, disks and networks need root.
      - if: env.EVERYTHING == 'true'
        run: sudo -E env "PATH=$PATH" PYTHON=python3.11 sh -c 'scripts/test-tools all && make test-all'
