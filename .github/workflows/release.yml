name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  PONTOON_MANUAL_URL: ${{ github.server_url }}/${{ github.repository }}/tree/${{ github.ref_name }}/docs
  PONTOON_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/latest/download

jobs:
  # A pull request can reach this runner, so the others take nothing from it.
  verify:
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

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    outputs:
      sum: ${{ steps.sum.outputs.sum }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make client-macos
        env:
          PONTOON_RELEASE_KEY: ${{ vars.MINISIGN_PUBLIC_KEY }}
      # Any job of this run can replace an artifact, but not an output.
      - id: sum
        run: echo "sum=$(shasum -a 256 target/client/pontoon-client_macos_arm64.tar.gz)" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/client

  release:
    needs: [verify, macos]
    runs-on: ubuntu-latest
    # Its C library decides on which systems the packages run.
    container: rust:1.100-bookworm
    environment: release
    permissions:
      contents: write
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: macos
          path: target/client
      - run: printenv SUM | sha256sum --check
        env:
          SUM: ${{ needs.macos.outputs.sum }}
      - run: |
          git config --global --add safe.directory "$PWD"
          rustup target add aarch64-unknown-linux-gnu x86_64-pc-windows-gnu
          apt-get update && apt-get install --yes gh
      - run: |
          umask 077
          printenv MINISIGN_SECRET >/run/minisign.key
          printenv APT_SECRET >/run/apt.key
        env:
          MINISIGN_SECRET: ${{ secrets.MINISIGN_KEY }}
          APT_SECRET: ${{ secrets.APT_KEY }}
      # The job `verify` has the record.
      - run: make release --assume-old=verified
        env:
          MACOS_CLIENT: target/client/pontoon-client_macos_arm64.tar.gz
          MINISIGN_KEY: /run/minisign.key
          APT_KEY: /run/apt.key
      - run: make publish
        env:
          GH_TOKEN: ${{ github.token }}
