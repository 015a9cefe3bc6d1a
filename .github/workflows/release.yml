name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

env:
  PONTOON_MANUAL_URL: ${{ github.server_url }}/${{ github.repository }}/tree/${{ github.ref_name }}/docs
  PONTOON_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/latest/download

jobs:
  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make client-macos
        env:
          PONTOON_RELEASE_KEY: ${{ vars.MINISIGN_PUBLIC_KEY }}
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/client

  release:
    needs: macos
    # CONTRIBUTING.md says what it needs.
    runs-on: [self-hosted, linux]
    timeout-minutes: 480
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests of upgrades build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      # It ends at once if this commit has passed on this runner.
      - run: make verify
      - uses: actions/download-artifact@v4
        with:
          name: macos
          path: ${{ runner.temp }}
      # The runner empties this folder after the job.
      - run: |
          umask 077
          printenv MINISIGN_SECRET >"$RUNNER_TEMP/minisign.key"
          printenv APT_SECRET >"$RUNNER_TEMP/apt.key"
        env:
          MINISIGN_SECRET: ${{ secrets.MINISIGN_KEY }}
          APT_SECRET: ${{ secrets.APT_KEY }}
      - run: make release
        env:
          MACOS_CLIENT: ${{ runner.temp }}/pontoon-client_macos_arm64.tar.gz
          MINISIGN_KEY: ${{ runner.temp }}/minisign.key
          APT_KEY: ${{ runner.temp }}/apt.key
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
