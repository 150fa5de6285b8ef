name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      all: { description: Also runs the slow tests, type: boolean, default: false }
      seed: { description: The first seed of the slow tests instead of a new one, type: string, default: "" }

permissions:
  contents: read

jobs:
  workflows:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: scripts/check-workflows

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.all && 360 || 90 }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The slow test of upgrades builds an earlier commit, so it needs the whole history.
          fetch-depth: ${{ inputs.all && '0' || '1' }}
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: 25 }
      - uses: actions/setup-go@v6
        with: { go-version: "1.27", cache: false }
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      # A newer compiler may have lints that would fail a release which has passed everywhere else.
      - run: rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt && rustup default 1.100.1
      - uses: taiki-e/install-action@v2
        with: { tool: cargo-deny }
      # Installs SeaweedFS for the tests of tiered storage.
      - uses: mamba-org/setup-micromamba@v2
      - name: Free disk space for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
      # The tests install Debian packages and create network namespaces, so they run as root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/test ${{ inputs.all && '--all' || '' }}
        env:
          OTTLA_SEED: ${{ inputs.seed }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - run: rustup toolchain install 1.100.1 --profile minimal && rustup default 1.100.1
      - run: ulimit -n 10240 && cargo test --locked --no-fail-fast
