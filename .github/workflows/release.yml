name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
      options: --privileged --init # for the chroots
    steps:
      - name: Install git and mmdebstrap
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git mmdebstrap
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: packaging/release.sh build-release "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build-release
          if-no-files-found: error

  # The files that will be published, on minimal Debian 12 and 13.
  install:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev
    env:
      CC: clang-22 # Debian 12 lacks GCC 16
      KVTEST_STRICT: 1
      KVTEST_RELEASE: build-release
    steps:
      - name: Install git and the compiler
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates clang-22 git
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the test builds the last release
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: build-release
      - run: tests/run.sh --tier 2 package/test_release

  image:
    needs: build
    strategy:
      matrix:
        include:
          - {architecture: amd64, machine: ubuntu-24.04}
          - {architecture: arm64, machine: ubuntu-24.04-arm}
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: build-release
      - name: Build the image from the package, and start a node
        run: |
          cp build-release/kvfs_*.deb .
          docker build -f packaging/container/Containerfile --build-arg PROGRAMS=package -t localhost/kvfs .
          docker run -d --name kvfs localhost/kvfs
          timeout 120 sh -c 'until docker exec kvfs kvfs-container health; do sleep 1; done'
          docker save localhost/kvfs -o "kvfs-${GITHUB_REF_NAME#v}-image-${{ matrix.architecture }}.tar"
          gzip kvfs-*-image-*.tar
      - uses: actions/upload-artifact@v4
        with:
          name: release-image-${{ matrix.architecture }}
          path: kvfs-*-image-*.tar.gz
          if-no-files-found: error

  publish:
    needs: [test, install, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: release*
          merge-multiple: true
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          sha256sum kvfs-*-image-*.tar.gz >>SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --title "kvfs ${GITHUB_REF_NAME#v}" \
            --notes "See [the changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
