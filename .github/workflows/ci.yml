name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The README's two commands.
  gcc:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: gcc:16
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Quick start
        run: |
          ./quickstart.sh
          echo hello > mnt/greeting
          test "$(curl -s localhost:8082/kv/greeting)" = hello
          ./quickstart.sh stop
      - run: tests/run.sh

  # On amd64, the parts add up to `tests/run.sh --full`: the default run and both tiers.
  debian:
    strategy:
      fail-fast: false
      matrix:
        machine: [ubuntu-24.04]
        part: [default, mount, node, simulation, asan, tsan, other]
        include:
          - {machine: ubuntu-24.04-arm, part: default}
          - {machine: ubuntu-24.04-arm, part: mount}
          - {machine: ubuntu-24.04-arm, part: node}
          - {machine: ubuntu-24.04-arm, part: asan} # the short tests run only there
    name: ${{ matrix.part }} on ${{ endsWith(matrix.machine, '-arm') && 'arm64' || 'amd64' }}
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    # The linters' versions are Debian 12's. The tests need FUSE, loop devices, namespaces, and an init that reaps.
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev
    env:
      CC: clang-22 # Debian 12 lacks GCC 16
      KVTEST_STRICT: 1
    steps:
      - name: Install git and the compiler
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates clang-22 git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the compatibility tests build earlier releases
          persist-credentials: false
      - if: matrix.part == 'default'
        run: tests/run.sh
      - if: matrix.part != 'default'
        run: tests/run.sh --part ${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: test-logs-${{ matrix.machine }}-${{ matrix.part }}
          path: build*/test-logs
