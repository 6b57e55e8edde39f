name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # A push has one job. At night, each step of `.ci/run release` has its own.
  plan:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - id: list
        shell: bash
        run: |
          python3 -m venv "$RUNNER_TEMP/tox"
          "$RUNNER_TEMP/tox/bin/pip" install -q tox tox-uv
          names="$("$RUNNER_TEMP/tox/bin/tox" list --no-desc -m release | jq -Rnc '[inputs] - ["pods"]')"
          echo "names=$names" >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.step == 'short' && 'test' || matrix.step }}
    needs: plan
    if: ${{ !cancelled() && needs.plan.result != 'failure' }}
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.names || '["short"]') }}
    runs-on: ubuntu-24.04
    # The e2e tier uses Debian 12's packages. Ubuntu has no kubectl 1.20, and its Chromium is a snap.
    container:
      image: python:3.15-bookworm
      # Tests check that processes have ended, so orphans must be reaped.
      options: --init --shm-size 1g
    timeout-minutes: ${{ matrix.step == 'short' && 45 || 90 }}
    defaults:
      run:
        shell: bash
    env:
      STEP: ${{ matrix.step }}
      # .ci/run replaces HOME, so the caches are elsewhere.
      OPKIT_TEST_CACHE: /var/cache/opkit/programs
      PIP_CACHE_DIR: /var/cache/opkit/pip
      UV_CACHE_DIR: /var/cache/opkit/uv
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # released-tests needs a release's commit
          persist-credentials: false

      - uses: actions/cache@v4
        with:
          path: /var/cache/opkit
          key: opkit-${{ matrix.step }}-${{ hashFiles('setup.cfg', 'tests/e2e/prepare.py', 'tests/e2e/**/*.go', 'tests/e2e/**/go.*', 'tests/e2e/**/pom.xml') }}

      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false  # the built programs are cached instead

      - uses: actions/setup-java@v5
        if: startsWith(matrix.step, 'e2e-') || matrix.step == 'other-cases'
        with:
          distribution: temurin
          java-version: "25"

      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none

      - name: Install Debian's packages
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          packages=(jq postgresql procps redis-server)
          if [[ "$STEP" == e2e-* || "$STEP" == other-cases ]]; then
            packages+=(chromium fonts-dejavu-core maven pgbouncer prometheus)
          fi
          apt-get -q update
          apt-get -qy install --no-install-recommends "${packages[@]}"

      - name: Install kube-apiserver 1.37
        if: contains(fromJSON('["short", "e2e-full", "other-cases", "idle", "released-tests"]'), matrix.step)
        env:
          GOTOOLCHAIN: auto  # setup-envtest may need a newer Go
        run: |
          assets="$(go run sigs.k8s.io/controller-runtime/tools/setup-envtest@latest use --bin-dir /var/cache/opkit/envtest -p path 1.37.x)"
          echo "KUBEBUILDER_ASSETS_NEWEST=$assets" >>"$GITHUB_ENV"

      - name: Install kube-apiserver 1.20
        if: contains(fromJSON('["e2e-oldest", "soak"]'), matrix.step)
        run: |
          micromamba create -qy -p /opt/kube-1.20 --override-channels -c conda-forge kubernetes-server=1.20 etcd
          echo "KUBEBUILDER_ASSETS_OLDEST=/opt/kube-1.20/bin" >>"$GITHUB_ENV"

      - name: Test
        run: |
          # The checkout belongs to the runner's user, and the container runs as root.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          git config --global --add safe.directory "$GITHUB_WORKSPACE/.git"
          .ci/run "$STEP"

      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: screenshots-${{ matrix.step }}
          path: build/screenshots
          if-no-files-found: ignore
          retention-days: 7

  pods:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # the tier upgrades from a release's commit
          persist-credentials: false

      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"

      # The runner has docker, kind, kubectl and helm.
      - name: Test
        run: |
          export OPKIT_PODS_KUBECONFIG="$RUNNER_TEMP/kubeconfig" OPKIT_PODS_BUILD="$PWD/tests/pods/build-for-kind"
          kind create cluster --name opkit-pods --kubeconfig "$OPKIT_PODS_KUBECONFIG" --wait 5m
          .ci/run pods
