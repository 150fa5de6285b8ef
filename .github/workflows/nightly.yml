name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed: { description: The first seed of an earlier run to repeat, type: string, default: "" }

permissions:
  contents: read

jobs:
  # Runs `scripts/test --all`, which begins at a new seed and prints it.
  test:
    uses: ./.github/workflows/test.yml
    with:
      all: true
      seed: ${{ inputs.seed || '' }}

  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - uses: taiki-e/install-action@v2
        with: { tool: cargo-deny }
      - run: cargo deny --workspace --all-features check advisories
