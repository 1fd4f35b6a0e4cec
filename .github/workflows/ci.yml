name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # Every change runs the fast targets. Nightly and manual runs take the slow ones.
        target: >-
          ${{ fromJSON((github.event_name == 'push' || github.event_name == 'pull_request')
          && '["check", "test"]' || '["test-full", "soak"]') }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compat suite builds an earlier commit
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
          key: go-${{ matrix.target }}-${{ hashFiles('**/go.sum', 'go.mod') }}
      # Some tests mount file systems, switch users or create network namespaces.
      - name: Run make ${{ matrix.target }} as root
        env:
          # Ubuntu has no Debian archive configured. See docs/testing.md, "Debian packages".
          DEBIAN_MIRROR: ${{ vars.DEBIAN_MIRROR }}
        run: >-
          sudo env "PATH=$PATH" "GOCACHE=$HOME/.cache/go-build" "GOMODCACHE=$HOME/go/pkg/mod"
          "DEBIAN_MIRROR=$DEBIAN_MIRROR" BECKON_CI=1 make ${{ matrix.target }}
      - name: Make the caches readable for upload
        run: sudo chown -R "$USER" ~/.cache/go-build ~/go/pkg/mod

  release:
    name: make release
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: make
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release must not depend on the output of other jobs
      - run: make release VERSION="$GITHUB_REF_NAME"
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
        run: >-
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --generate-notes
          --prerelease=${{ contains(github.ref_name, '-') }}
