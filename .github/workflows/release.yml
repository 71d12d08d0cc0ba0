name: release

# make release creates the tags. The tag of the example database has a prefix, so it doesn't match.
on:
  push:
    tags: ['v[0-9]*']

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: '**/go.sum'
      - uses: mamba-org/setup-micromamba@v2 # installs MinIO
      - run: .ci/run
      - run: .ci/run tsdb-tests simulations schedules kit-history shared-storage conformance chaos upgrade-all all-fences race-all install packages
      - name: Install and use the packages, which needs root
        shell: bash
        run: |
          sudo deploy/packages/check | tee "$RUNNER_TEMP/checks"
          if grep '^skipped: ' "$RUNNER_TEMP/checks"; then exit 1; fi

  publish:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # the patch release in go.mod may have known vulnerabilities
          check-latest: true
          cache: false # released programs are built from source alone
      - run: make dist VERSION="$GITHUB_REF_NAME"
      - name: Publish the binaries and packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          flags=(--verify-tag --generate-notes)
          if [[ $GITHUB_REF_NAME == *-* ]]; then flags+=(--prerelease); fi
          gh release create "$GITHUB_REF_NAME" "${flags[@]}" bin/dist/*
