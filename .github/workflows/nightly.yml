name: nightly

on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
    inputs:
      first:
        description: The base seed of an earlier run. Leave it empty for a new seed.

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: '**/go.sum'
      - name: .ci/long
        env:
          FIRST: ${{ inputs.first }}
          LINEAR_OUT: ${{ runner.temp }}/histories
        run: .ci/long
      - name: Keep the histories that are not linearizable
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: histories
          path: ${{ runner.temp }}/histories
          if-no-files-found: ignore

  # Only root can install the packages in a clean system.
  packages:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: '**/go.sum'
      - run: make packages
      - name: Install and use the packages and the programs of the image
        shell: bash
        run: |
          { sudo deploy/packages/check && sudo deploy/docker/check; } | tee "$RUNNER_TEMP/checks"
          if grep '^skipped: ' "$RUNNER_TEMP/checks"; then exit 1; fi
