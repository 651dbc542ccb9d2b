name: Weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    name: All tests in their large size
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      ALLOWED_SKIPS: shared/data|only root|may not mount|of .make release
      TLA2TOOLS: ${{ github.workspace }}/build/tla2tools.jar
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the tests of upgrades run servers of earlier commits
      - uses: actions/setup-python@v5
        with:
          python-version: "3.14"
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-java@v4
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Download TLC
        run: gh release download v1.7.4 --repo tlaplus/tlaplus --pattern tla2tools.jar --dir build
        env:
          GH_TOKEN: ${{ github.token }}
      - run: .ci/install-tools
      - run: rustup component add llvm-tools
      - run: PATH="$PWD/build/tools:$PATH" make soak

  coverage:
    name: Coverage of the quick tests
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: "3.14"
      - run: make coverage
      - uses: actions/upload-artifact@v4
        with:
          name: coverage
          path: build/coverage
