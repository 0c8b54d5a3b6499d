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
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # The original servers come from Debian. Network namespaces and mounts need the privileges.
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      # Helm and cargo-deny come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
      - name: Install tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends python3-pip zstd
          echo "RUSTC_RELEASE=$(rustc --version | cut -d ' ' -f 2)" >>"$GITHUB_ENV"
      # No restore-keys: cargo never deletes outdated artifacts, so the cache would grow with each update.
      - name: Cache the registry and the compiled dependencies
        uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps
          key: cargo-${{ runner.arch }}-${{ env.RUSTC_RELEASE }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml') }}
      # The original servers are not cached, because the README's test command must pass without them.
      - name: Cache cargo-deny
        uses: actions/cache@v4
        with:
          path: target/tools/cargo-deny
          key: tools-${{ runner.arch }}-${{ hashFiles('xtask/src/deny.rs') }}
      - run: .ci/run
      # A new checkout rebuilds them anyway.
      - name: Keep the workspace's crates out of the cache
        run: cargo clean --workspace
