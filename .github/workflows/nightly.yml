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
  plan:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.plan.outputs.stages }}
      first: ${{ steps.plan.outputs.first }}
    steps:
      - uses: actions/checkout@v5
      - id: plan
        name: List the stages, and draw one base seed for all of them
        shell: bash
        env:
          FIRST: ${{ inputs.first }}
        run: |
          stages=$(.ci/long --list | jq -Rnc '[inputs]')
          printf 'stages=%s\nfirst=%s\n' "$stages" "${FIRST:-$(date +%s)}" >> "$GITHUB_OUTPUT"

  # Each stage of .ci/stages.txt has a machine of its own. govulncheck is one of them.
  long:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.plan.outputs.stages) }}
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # the patch release in go.mod may have known vulnerabilities
          check-latest: true
          cache-dependency-path: '**/go.sum'
      - uses: mamba-org/setup-micromamba@v2 # installs MinIO and helm
      - name: Allow the user namespaces of the test hosts
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - name: .ci/long ${{ matrix.stage }}
        env:
          STAGE: ${{ matrix.stage }}
          FIRST: ${{ needs.plan.outputs.first }}
          LINEAR_OUT: ${{ runner.temp }}/histories
        run: .ci/long "$STAGE"
      - name: Keep the histories that are not linearizable
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: histories-${{ matrix.stage }}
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
      - run: make packages image-files
      - name: Install and use the packages and the programs of the image
        shell: bash
        run: |
          { sudo deploy/packages/check && sudo deploy/docker/check; } | tee "$RUNNER_TEMP/checks"
          if grep '^skipped: ' "$RUNNER_TEMP/checks"; then exit 1; fi

  kubernetes:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: '**/go.sum'
      - uses: helm/kind-action@v1
        with:
          cluster_name: test
      - name: Let CoreDNS cache the names of pods for 30 s, which kubeadm turns off
        shell: bash
        run: |
          kubectl=(kubectl --context kind-test --namespace kube-system)
          "${kubectl[@]}" get configmap coredns -o yaml | sed -E '/^ +disable (success|denial) /d' | "${kubectl[@]}" replace -f -
          "${kubectl[@]}" rollout restart deployment coredns
          "${kubectl[@]}" rollout status deployment coredns
      - run: make kubernetes-e2e CONTEXT=kind-test
