# shellcheck shell=bash
# Private database servers for scripts/test. They live in a scratch folder, and are stopped and removed when the script exits.

postgres_18_bin=${OUTBOX_POSTGRES_18_BIN-}
# scripts/mariadb starts MySQL instead of MariaDB while this variable is set.
mysql_root=${OUTBOX_MYSQL_ROOT-}
unset OUTBOX_MYSQL_ROOT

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
    if [[ -d $scratch/postgres-18 ]]; then
        OUTBOX_POSTGRES_BIN=$postgres_18_bin scripts/server stop "$scratch/postgres-18" || true
    fi
    if [[ -d $scratch/mariadb ]]; then scripts/mariadb stop "$scratch/mariadb" || true; fi
    if [[ -d $scratch/mysql ]]; then scripts/mariadb stop "$scratch/mysql" || true; fi
    rm -rf "$scratch"
    exit "$status"
}

# Installs a package of conda-forge into the scratch folder. Its programs contain that path, so they cannot be installed
# elsewhere and copied. Micromamba keeps the downloads for the next run.
from_conda_forge() {
    local name=$1 package=$2
    command -v micromamba >/dev/null ||
        die "$package comes from conda-forge, which needs micromamba on the PATH; install it, or pass --exclude $name"
    micromamba create --yes --quiet --prefix "$scratch/$name-programs" --channel conda-forge "$package" >&2
}

start_postgres() {
    local port
    port=$(scripts/server start "$scratch/postgres")
    export OUTBOX_TEST_POSTGRES="postgres://postgres@127.0.0.1:$port/postgres"
    echo "Postgres: $(scripts/server version), port $port"
}

start_postgres_18() {
    local port
    if [[ -z $postgres_18_bin ]]; then
        from_conda_forge postgres-18 postgresql=18
        postgres_18_bin=$scratch/postgres-18-programs/bin
    fi
    port=$(OUTBOX_POSTGRES_BIN=$postgres_18_bin scripts/server start "$scratch/postgres-18")
    export OUTBOX_TEST_POSTGRES_18="postgres://postgres@127.0.0.1:$port/postgres"
    echo "Postgres 18: $(OUTBOX_POSTGRES_BIN=$postgres_18_bin scripts/server version), port $port"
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
    echo "MariaDB: $(scripts/mariadb version), port $port"
}

start_mysql() {
    local port
    if [[ -z $mysql_root ]]; then
        from_conda_forge mysql mysql-server=9
        mysql_root=$scratch/mysql-programs
    fi
    port=$(OUTBOX_MYSQL_ROOT=$mysql_root scripts/mariadb start "$scratch/mysql")
    export OUTBOX_TEST_MYSQL="mysql://root@127.0.0.1:$port"
    echo "MySQL: $(OUTBOX_MYSQL_ROOT=$mysql_root scripts/mariadb version), port $port"
}
