# Each job runs one step of `.ci/run`, which is the gate on any machine.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  # Dependencies change without a commit.
  schedule:
    - cron: "17 4 * * 1"
permissions:
  contents: read
env:
  CARGO_TERM_COLOR: always
jobs:
  step:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { step: tests, toolchain: stable }
          - { step: lint, toolchain: stable }
          - { step: documentation, toolchain: stable }
          - { step: release, toolchain: stable }
          - { step: benches, toolchain: stable }
          - { step: verification, toolchain: stable }
          # The oldest supported compiler: `rust-version` of Cargo.toml.
          - { step: features, toolchain: "1.94" }
    name: ${{ matrix.step }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install ${{ matrix.toolchain }} --profile minimal --component clippy,rustfmt && rustup default ${{ matrix.toolchain }}
      - uses: Swatinem/rust-cache@v2
        with:
          # By default, all entries of the matrix share one cache.
          key: ${{ matrix.step }}
      - run: .ci/run ${{ matrix.step }}
  newest-dependencies:
    # Users do not get our Cargo.lock.
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      CARGO_RESOLVER_INCOMPATIBLE_RUST_VERSIONS: allow
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install stable --profile minimal --component clippy && rustup default stable
      - run: cargo update
      - run: .ci/run tests features
  citus:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      IDEM_TEST_CITUS_URL: postgres://postgres@127.0.0.1:9700/postgres
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - uses: Swatinem/rust-cache@v2
      - name: Start a coordinator and two workers
        run: |
          for port in 9700 9701 9702; do
            docker run --detach --network host --env PGPORT=$port --env POSTGRES_HOST_AUTH_METHOD=trust \
              citusdata/citus:13.2.0 postgres -c listen_addresses=127.0.0.1 -c max_connections=300 -c fsync=off \
              -c citus.shard_count=4 -c citus.enable_statistics_collection=off
            timeout 120 sh -c "until pg_isready -h 127.0.0.1 -p $port; do sleep 1; done"
          done
          psql "$IDEM_TEST_CITUS_URL" -v ON_ERROR_STOP=1 -c "SELECT citus_set_coordinator_host('127.0.0.1', 9700)" \
            -c "SELECT citus_add_node('127.0.0.1', 9701)" -c "SELECT citus_add_node('127.0.0.1', 9702)"
      - run: tests/verification/run citus
  semver:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - uses: taiki-e/install-action@v2
        with: { tool: cargo-semver-checks }
      - run: .ci/run semver
  upgrade:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: tests/verification/run upgrade
