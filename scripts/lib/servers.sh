# shellcheck shell=bash
# Private servers for the tests. They live in a scratch folder, and are stopped and removed when the script exits.

# Creates the scratch folder: in memory if the argument is `memory` and there is room, otherwise on disk.
make_scratch() {
    local free
    free=$(df --output=avail /dev/shm 2>/dev/null | tail -n 1) || true
    if [[ $1 == memory && -z ${TMPDIR-} && -w /dev/shm ]] && ((free > 12 * 1024 * 1024)) &&
        ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
        scratch=$(mktemp -d /dev/shm/outbox-test.XXXXXX)
        mkdir -m 1777 "$scratch/tmp"
        export TMPDIR=$scratch/tmp
    else
        scratch=$(mktemp -d "${TMPDIR:-/tmp}/outbox-test.XXXXXX")
    fi
    # The servers run as unprivileged users.
    chmod 755 "$scratch"
    trap stop_servers EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
}

stop_servers() {
    local status=$?
    trap - EXIT
    if [[ -d $scratch/pooler ]]; then scripts/pooler stop "$scratch/pooler" || true; fi
    if [[ -d $scratch/postgres ]]; then scripts/server stop "$scratch/postgres" || true; fi
    if [[ -d $scratch/mariadb ]]; then scripts/mariadb stop "$scratch/mariadb" || true; fi
    if [[ -d $scratch/kafka ]]; then scripts/kafka stop "$scratch/kafka" || true; fi
    rm -rf "$scratch"
    exit "$status"
}

# Installs a package of conda-forge into $scratch/programs. Its programs contain that path, so they cannot be installed
# elsewhere and copied. Micromamba keeps the downloads for the next run.
from_conda_forge() {
    command -v micromamba >/dev/null || die "$1 comes from conda-forge; install micromamba, and put it on the PATH"
    micromamba create --yes --quiet --prefix "$scratch/programs" --channel conda-forge "$1" >&2
}

start_postgres() {
    local port
    port=$(scripts/server start "$scratch/postgres")
    export OUTBOX_TEST_POSTGRES="postgres://postgres@127.0.0.1:$port/postgres"
    echo "Postgres: $(scripts/server version), port $port"
}

start_pooler() {
    local port
    mkdir "$scratch/pooler"
    port=$(scripts/pooler start "$scratch/pooler" "$OUTBOX_TEST_POSTGRES")
    export OUTBOX_TEST_POOLER="${OUTBOX_TEST_POSTGRES%@*}@127.0.0.1:$port/postgres"
    echo "Pooler: $(scripts/pooler version), port $port"
}

start_mariadb() {
    local port
    port=$(scripts/mariadb start "$scratch/mariadb")
    export OUTBOX_TEST_MARIADB="mysql://root@127.0.0.1:$port"
    echo "MariaDB or MySQL: $(scripts/mariadb version), port $port"
}

start_kafka() {
    scripts/setup java tls
    OUTBOX_TEST_KAFKA=$(scripts/kafka start "$scratch/kafka")
    export OUTBOX_TEST_KAFKA OUTBOX_TEST_KAFKA_FOLDER=$scratch/kafka
    echo "$(grep -om 1 'Kafka version: .*' "$scratch/kafka/1.log"), at $OUTBOX_TEST_KAFKA"
}

# Makes MariaDB 11.8 the server that is started from now on.
use_mariadb_11() {
    [[ $(id -u) == 0 ]] || die 'MariaDB 11.8 needs root, for debootstrap and chroot'
    scripts/setup mariadb debootstrap
    # The server runs as a user who may not be able to read the target folder.
    export OUTBOX_MARIADB_ROOT=$scratch/programs
    cp -r "$(scripts/fetch mariadb-11)" "$OUTBOX_MARIADB_ROOT"
    ln -s "$(command -v my_print_defaults)" "$(command -v resolveip)" "$OUTBOX_MARIADB_ROOT/bin"
}
