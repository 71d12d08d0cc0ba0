name: change

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: change-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # proto-breaking compares with the released commits
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: '**/go.sum'
      - uses: mamba-org/setup-micromamba@v2 # installs MinIO and helm
      - name: Allow the user namespaces of the test hosts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: .ci/run
        env:
          BEFORE: ${{ github.event.pull_request.base.sha || github.event.before }}
        # The first push and a forced push have no earlier commit in the history.
        run: |
          if git merge-base HEAD "$BEFORE" > /dev/null 2>&1; then export BASE=$BEFORE; fi
          .ci/run
