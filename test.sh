#!/usr/bin/env bash
# Runs all tests. Plain `cargo test` runs the core's tests, which need no server.
# If a program that the tests need is missing and there is Docker, they run in a container. Otherwise, as root or
# in CI, it installs the program with apt-get, which also starts a server as a service; elsewhere it prints the
# command to run.
# Arguments go to `cargo test`: `./test.sh -p idem-postgres outbox`. `--slow` is the same as none.
# `--rest` runs what plain `cargo test` leaves out. With `--servers` it only looks for the programs, for other
# scripts, and so uses no container.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
# The whole run has no time limit. A test that says nothing for so many seconds hangs, however busy the machine is.
hangs_after=900

there_is() {
    local program
    for program in "$@"; do
        command -v "$program" >/dev/null && return
    done
    return 1
}

# The tests go into the container with their servers, because many of them kill, freeze or reconfigure one.
# The sources are read-only, so that root leaves no file in them. A volume keeps downloads and builds.
in_container() {
    local name image=${IDEM_TEST_IMAGE:-rust:1-bookworm}
    local options=(--rm --init --shm-size 5g --volume "$PWD:$PWD:ro" --workdir "$PWD" --volume idem-tests:/cache
        --env CARGO_HOME=/cache/cargo --env "CARGO_TARGET_DIR=/cache/target$PWD" --env IDEM_TEST_DOCKER=never)
    [ ! -t 0 ] || [ ! -t 1 ] || options+=(--interactive --tty)
    for name in ${!IDEM_*}; do # seeds and sizes, but no paths or addresses of this machine
        [[ $name == IDEM_TEST_* || $name == IDEM_PG_BIN ]] || options+=(--env "$name")
    done
    echo "test.sh: missing here: ${missing[*]}. Running the tests in a container of $image." >&2
    # shellcheck disable=SC2086 # the words of the options
    exec docker run "${options[@]}" ${IDEM_TEST_DOCKER_OPTIONS:-} "$image" ./test.sh "$@"
}

there_is cargo || . "${HOME:-}/.cargo/env" 2>/dev/null || { echo "test.sh: install Rust first: https://rustup.rs" >&2; exit 1; }
missing=()
initdb=(initdb /usr/lib/postgresql/*/bin/initdb /opt/homebrew/opt/postgresql@*/bin/initdb)
[ -z "${IDEM_PG_BIN:-}" ] || initdb=("$IDEM_PG_BIN/initdb")
# A test that stops a server needs the programs in any case, and says so.
[ -n "${IDEM_TEST_POSTGRES_URL:-}" ] || there_is "${initdb[@]}" || missing+=(postgresql)
[ -n "${IDEM_TEST_REDIS_URL:-}" ] || there_is "${IDEM_TEST_REDIS_PROGRAM:-}" {redis,valkey}-server /opt/homebrew/bin/{redis,valkey}-server \
    || missing+=(redis-server)
[ -n "${IDEM_TEST_NATS_URL:-}" ] || there_is "${IDEM_TEST_NATS_PROGRAM:-}" nats-server /usr/sbin/nats-server /opt/homebrew/bin/nats-server \
    || missing+=(nats-server)
there_is "${IDEM_TEST_PGBOUNCER_PROGRAM:-}" pgbouncer /usr/sbin/pgbouncer || missing+=(pgbouncer)
# The tests send signals with `kill`, run the manual's scripts, and give the command a terminal with `script`.
for program in kill=procps python3=python3 script=bsdutils curl=curl jq=jq sqlite3=sqlite3; do
    type -P "${program%=*}" >/dev/null || missing+=("${program#*=}")
done
if [ ${#missing[@]} -gt 0 ]; then
    if [ "${1:-}" != --servers ] && [ -z "${CI:-}" ] && [ "${IDEM_TEST_DOCKER:-}" != never ] &&
        docker version >/dev/null 2>&1; then
        in_container "$@"
    fi
    install="apt-get install -y --no-install-recommends ${missing[*]}"
    if there_is brew && ! there_is apt-get; then
        install="brew install ${missing[*]/redis-server/redis}"
    fi
    root=
    [ "$(id -u)" = 0 ] || root='sudo '
    if ! there_is apt-get || { [ -n "$root" ] && { [ -z "${CI:-}" ] || ! there_is sudo; }; }; then
        there_is apt-get || root=
        printf 'The tests need real servers and some tools. Missing: %s. Run this, then ./test.sh again:\n\n    %s\n' \
            "${missing[*]}" "$root$install" >&2
        exit 1
    fi
    $root apt-get -o DPkg::Lock::Timeout=180 update
    # shellcheck disable=SC2086 # the words of the command
    $root env DEBIAN_FRONTEND=noninteractive $install -o DPkg::Lock::Timeout=180
fi

[ "${1:-}" != --servers ] || exit 0

export IDEM_TEST_HANGS_AFTER=$hangs_after
built=${CARGO_TARGET_DIR:-target}/debug
# The tests share the Postgres of with-postgres; those that stop a server start their own.
if [ $# -gt 0 ] && [ "$*" != --slow ] && [ "$*" != --rest ]; then
    cargo test --no-run "$@"
    # Builds with-postgres, which is in the package of this test. `cargo build` would choose other features.
    cargo test --quiet --no-run --workspace --test proxy
    exec "$built/with-postgres" cargo test "$@"
fi
all=(--workspace --features charges/postgres)
if [ "$*" = --rest ]; then
    for package in $(cargo tree --depth 0 --prefix none | cut -d ' ' -f 1); do # the default members
        all+=(--exclude "$package")
    done
fi
cargo test --no-run "${all[@]}"
echo "test.sh: built in $SECONDS s"
# A killed process loses nothing that the kernel has, so no test needs a disk if 4 GiB of memory are free.
room=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }') || true
[ "${room:-0}" -lt 4194304 ] || export TMPDIR=${TMPDIR:-/dev/shm}
if ! cargo nextest --version >/dev/null 2>&1; then
    exec "$built/with-postgres" cargo test --no-fail-fast "${all[@]}"
fi
failed=0
# nextest watches each test for a hang, and says nothing while they pass.
env -u IDEM_TEST_HANGS_AFTER "$built/with-postgres" cargo nextest run "${all[@]}" || failed=1
"$built/with-postgres" cargo test --doc --no-fail-fast "${all[@]}" || failed=1
exit $failed
