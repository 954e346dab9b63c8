name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two run all suites.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      suites: ${{ steps.list.outputs.suites }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        env:
          RUNS: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 'push' || '' }}
        run: echo "suites=$(tests/run.sh --names "$RUNS" | jq -cnR '[inputs]')" >>"$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The suites install Debian's packages. --init reaps the processes that the tests kill. The look-alike of Fly.io
    # needs namespaces, cgroups and /dev/net/tun.
    container:
      image: rust:1.100.1-bookworm
      options: --init --shm-size 1g --privileged --cgroupns host --sysctl net.ipv6.conf.all.disable_ipv6=0
    env:
      SUITE: ${{ matrix.suite }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The suite `upgrade` builds the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add rustfmt clippy
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version-file: tests/lints/package.json
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest@0.9.132
      # Suites with the same builds share a cache, because one for each would exceed the repository's quota.
      - id: builds
        run: |
          needs=$(tests/run.sh --list | grep "^$SUITE " | cut -d '|' -f 5)
          builds=$(grep -oE 'debug|(last-)?release|benchmarks|fuzz|clippy|deny' <<<"$needs" || echo debug)
          echo "key=$(paste -sd - <<<"$builds")" >>"$GITHUB_OUTPUT"
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: ${{ steps.builds.outputs.key }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run "$SUITE"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.suite }}
          path: |
            target/suites
            target/fuzz/*-crash-*
