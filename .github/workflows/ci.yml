name: CI

on:
  push:
    branches: ["**"]

permissions:
  contents: read

jobs:
  ci:
    # CONTRIBUTING.md says what it needs.
    runs-on: [self-hosted, linux]
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: make ci
