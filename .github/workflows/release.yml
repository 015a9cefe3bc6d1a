name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    # CONTRIBUTING.md says what it needs.
    runs-on: [self-hosted, linux]
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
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
          PONTOON_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/latest/download
          MINISIGN_KEY: ${{ runner.temp }}/minisign.key
          APT_KEY: ${{ runner.temp }}/apt.key
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
