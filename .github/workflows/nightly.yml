name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    # CONTRIBUTING.md says what it needs.
    runs-on: [self-hosted, linux]
    timeout-minutes: 1380
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: make advisories
      - run: make verify
        if: ${{ !cancelled() }}
      - run: make nightly
        if: ${{ !cancelled() }}
