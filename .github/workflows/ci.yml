name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * *" # make nightly, and vulnerabilities that are published while the code does not change

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the API is compared with earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: cmd/dist/go.mod
      - run: .ci/run

  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: cmd/dist/go.mod
      - run: make test MODULES="sqlite cmd/prime-etcd"

  # The stages that `.ci/run all` adds to the gate, or on schedule the parts of `make nightly`.
  second-tier:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["nightly-tests","bugs","nightly-models","fuzz","nightly-sim","etcd-suites"]'
          || '["long-race","long","real-time","etcd","packages","fuzz random-sim"]') }}
    # These stages expect to be root on Debian: they install packages, create network namespaces and boot systemd.
    container:
      image: golang:1.27.5-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # test/releases builds earlier releases from the history
          persist-credentials: false
      - name: Let git read a checkout that belongs to another user
        run: git config --global --add safe.directory '*'
      - run: .ci/run ${{ github.event_name == 'schedule' && 'nightly' || matrix.part }}
        env:
          NIGHTLY: ${{ matrix.part }}

  govulncheck:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: cmd/dist/go.mod # its toolchain builds the releases
      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.11.0
      - name: Check the modules that users run
        run: |
          status=0
          for module in . sqlite cmd/prime-etcd cmd/prime-pkcs11; do
            govulncheck -C "$module" ./... || status=1
          done
          exit "$status"
