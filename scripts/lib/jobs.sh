# shellcheck shell=bash disable=SC2154 # scripts/jobs and its other libraries set the variables.
# The jobs of scripts/jobs. Each one runs in a subshell of its own, and installs, builds and starts what it needs.

# The cheapest job comes first.
list_full() {
    cat <<'TEXT'
  frameworks      the manual's code for Prisma, Drizzle, Kysely, Knex, zod and pydantic
  simulation      real relays on a store in memory, with new seeds, and a whole day of bad messages
  editor          the macros in rust-analyzer and in rustdoc: completion, tooltips, navigation and renames
  galera          a cluster of three MariaDB nodes
  debezium        Debezium on Postgres with the manual's settings, through Apache Kafka into the source
  semver          the breaks of the public API and the features since the last release, which the changelog must list
  migration-tools the printed scripts in Flyway, Alembic and Django
  released        the last release's programs, and the TypeScript and Python that it generates, beside current ones
  diesel-async    the manual's wrapper for diesel-async 0.9, in a workspace of its own
  minimums        the oldest versions of the dependencies that the manifests allow
  adoption        the manual in new projects: SeaORM with an old lock file and TLS, diesel, and sqlx 0.8 on SQLite; needs root
  kafka           the sink and the source on three Apache Kafka brokers, with faults, compression, TLS and SCRAM
  packages        the crates as they would be published and as installed from Git, their dependencies' licences, and the site
  schema-edits    the schema test and `outbox check` against serde, on known edits of messages and on a thousand random ones
  sqlite          every behaviour on SQLite
  postgres-14     every behaviour on the oldest supported Postgres
  rabbitmq-4      the sink and the source on RabbitMQ 4
  mariadb         every behaviour on Debian's MariaDB, the oldest supported one that Debian or conda-forge has
  mariadb-11      every behaviour on MariaDB 11.8 from Debian 13, which has snapshot isolation; needs root
  other           the tests that belong to no other job, such as the largest model search, at full size
  pooler          every behaviour through PgBouncer
  postgres-18     every behaviour on the newest Postgres
  postgres        every behaviour on Debian's Postgres
  mysql-8         every behaviour on the oldest supported MySQL
  mysql-9         every behaviour on MySQL 9
  random-sqlite   long runs of random faults and actions, against the declared order and the models, on SQLite
  random-postgres the same on Postgres
  random-mariadb  the same on MariaDB
  random-mysql    the same on MySQL 9
  large-sqlite    the load tests at full size, such as a million rows, on SQLite
  large-postgres  the same on Postgres
  large-mariadb   the same on MariaDB
  large-mysql     the same on MySQL 9
  brokers         all sinks and sources, with faults at full size
  features        clippy with each feature by itself
  dist            the command's release packages, installed without Rust and in a bare Debian; needs root
TEXT
}

list_soak() {
    cat <<'TEXT'
  postgres        ordered topics under faults, and random combinations of features, on Postgres
  pooler          the same through PgBouncer
  mariadb         the same on MariaDB
  sqlite          the same on SQLite
  simulation      real relays on a store in memory, with new seeds
  processes       relay processes that are killed, frozen and cut off (benches/soak)
TEXT
}

mysql_9=9.6.0

# Sets of tests, in nextest's filter language. The job `other` runs the remainder, so every test belongs to a job.
released_tests='test(/released_(relay|command|programs)_/)'
simulation_tests='test(::simulation::)'
feature_tests='binary(features)'
schema_edit_tests='binary(/^(edits|fallbacks)$/)'
broker_tests='(package(/^outbox-(http|kafka|nats|rabbitmq|redis|sns)$/) | test(/^relay_(receiving|tls)::.*::full_/))'
mariadb_only='test(/::a_server_that_is_too_old_is_refused_by_its_version|::an_engine_that_imitates_mysql_|::released_tables_|::snapshot_isolation_on::|::a_dump_is_restored_/)'
tests_with_own_servers='test(/^(packaged|apache|debezium|migration_tools|generate::frameworks|faults::galera)::/)'

# usage: tests_on DATABASE
tests_on() {
    echo "(test(/(^|::)($1)::/) & kind(test) - $tests_with_own_servers)"
}

run_full() {
    unset OUTBOX_TEST_MINUTES
    case $1 in
    postgres | pooler | mariadb | sqlite)
        prepare
        run_tests_with_drivers "$(tests_on "$1") - $released_tests"
        ;;
    postgres-14) on_postgres_version 14.1 ;;
    postgres-18) on_postgres_version 18.6 ;;
    mariadb-11) on_mariadb_11 ;;
    mysql-8) on_mysql_version 8.0.21 ;;
    mysql-9) on_mysql_version "$mysql_9" ;;
    random-mysql | large-mysql) at_full_size "${1%-*}" mariadb "mysql-server=$mysql_9" ;;
    random-* | large-*) at_full_size "${1%-*}" "${1#*-}" ;;
    *) OUTBOX_TEST_FULL=1 "job_${1//-/_}" ;;
    esac
}

run_soak() {
    export OUTBOX_TEST_MINUTES=${OUTBOX_TEST_MINUTES:-60}
    [[ $OUTBOX_TEST_MINUTES =~ ^[1-9][0-9]*$ ]] || die 'OUTBOX_TEST_MINUTES must be a positive number'
    if [[ $1 == processes ]]; then
        benches/soak "$OUTBOX_TEST_MINUTES"
    elif [[ $1 == simulation ]]; then
        prepare
        NEXTEST_SUCCESS_OUTPUT=immediate run_tests "$simulation_tests" --lib
    else
        storage=disk prepare
        run_tests "$(tests_on "$1")"
    fi
}

# usage: prepare [CONDA_PACKAGE]
# Creates the scratch folder. A server from conda-forge replaces Debian's.
prepare() {
    fetch_nextest
    make_scratch "${storage:-memory}"
    if (($#)); then from_conda_forge "$1"; fi
    case ${1-} in
    postgresql=*) export OUTBOX_POSTGRES_BIN=$scratch/programs/bin ;;
    mysql-server=*) export OUTBOX_MYSQL_ROOT=$scratch/programs ;;
    rabbitmq-server=*) export OUTBOX_TEST_RABBITMQ=$scratch/programs/bin/rabbitmq-server ;;
    esac
    unset OUTBOX_TEST_POSTGRES OUTBOX_TEST_POOLER OUTBOX_TEST_MARIADB
}

# usage: run_tests FILTERSET [CARGO_ARGUMENT...]
# Installs and starts what the selected tests need, and runs them.
run_tests() {
    scripts/setup kafka-client
    build_tests "${workspace[@]}" "${@:2}"
    run_selected "${workspace[@]}" -E "$1" "${@:2}"
}

# usage: run_tests_with_drivers FILTERSET
run_tests_with_drivers() {
    local status=0
    scripts/setup kafka-client drivers
    build_tests "${workspace[@]}"
    build_tests "${drivers[@]}"
    list_tests "${workspace[@]}" -E "$1" "${filters[@]}" >"$scratch/of-workspace"
    list_tests "${drivers[@]}" -E "$1" "${filters[@]}" >"$scratch/of-drivers"
    if [[ -s $scratch/of-drivers ]]; then run_selected "${drivers[@]}" -E "$1" || status=1; fi
    if [[ -s $scratch/of-workspace || ! -s $scratch/of-drivers ]]; then run_selected "${workspace[@]}" -E "$1"; fi
    return "$status"
}

# usage: run_selected NEXTEST_ARGUMENT...
run_selected() {
    local needs
    list_tests "$@" "${filters[@]}" >"$scratch/tests"
    mapfile -t needs < <(needs_of <"$scratch/tests")
    satisfy "${needs[@]}"
    cargo nextest run --run-ignored all --no-tests fail --final-status-level fail "$@" -- "${filters[@]}"
}

# usage: at_full_size random|large DATABASE [CONDA_PACKAGE]
# Runs the modules of the conformance suite in which a size depends on the tier.
at_full_size() {
    local modules part='test(/^(combinations|order|relay::against_reference|databases::deadlocks)::/)'
    [[ $1 == random ]] || part="not $part"
    modules=$(cd tests/tests/conformance && git grep --untracked -lE 'scaled\(|OUTBOX_TEST_FULL' | sed 's/\.rs$//; s#/#::#g' | paste -sd '|')
    export OUTBOX_TEST_FULL=1
    storage=disk prepare "${@:3}"
    # Each of these tests keeps a processor busy, so more threads would only make them miss their time limits.
    NEXTEST_TEST_THREADS=5 run_tests "test(/^($modules)::$2::/) & ($part) - $released_tests - $mariadb_only" --test 'conformance-*'
}

on_postgres_version() {
    prepare "postgresql=$1"
    echo "NOT TESTED on Postgres $1: the JIT compiler and wal2json, which conda-forge's build lacks"
    local unsupported='::no_statement_is_compiled|::wal2json_has_each_message_once'
    if [[ $1 == 14.* ]]; then
        echo "NOT TESTED on Postgres $1: ICU, which this build lacks, and row filters, the audit of plans and the dumps of formats 12 and 13, which need Postgres 15"
        unsupported+='|::a_changed_collation_hides_|::a_row_filter_has_each_message_once|::a_publication_must_filter_out_'
        unsupported+='|^databases::plans::|^tables::format_1[23]::|::released_tables_(in_a_transition|are_decoded_as)_'
    fi
    run_tests_with_drivers "$(tests_on postgres) - $released_tests - test(/$unsupported/)"
}

on_mariadb_11() {
    prepare
    use_mariadb_11
    run_tests_with_drivers "$(tests_on mariadb) - $released_tests"
}

on_mysql_version() {
    prepare "mysql-server=$1"
    echo "NOT TESTED on MySQL $1: the released tables and the restore, which need MariaDB's dumps, a server that pretends to be older, and snapshot isolation"
    run_tests_with_drivers "$(tests_on mariadb) - $released_tests - $mariadb_only"
}

job_simulation() {
    prepare
    OUTBOX_TEST_MINUTES=1 run_tests "$simulation_tests" --lib
}

job_editor() {
    provide OUTBOX_TEST_RUST_ANALYZER scripts/fetch rust-analyzer
    cargo run --quiet -p outbox-editor-tests -- "$OUTBOX_TEST_RUST_ANALYZER" "${CARGO_TARGET_DIR:-target}/editor" "${filters[@]}"
}

job_galera() {
    prepare
    run_tests 'test(/^faults::galera::/)'
}

job_brokers() {
    prepare
    run_tests "$broker_tests - $tests_with_own_servers"
}

job_rabbitmq_4() {
    prepare rabbitmq-server=4.2.5
    run_tests 'package(outbox-rabbitmq)'
}

job_kafka() {
    local build=(--features 'outbox-kafka/ssl,outbox-kafka/gzip,outbox-kafka/zstd' --test kafka)
    prepare
    scripts/setup kafka-client libssl
    build_tests "${workspace[@]}" "${build[@]}"
    start_kafka
    NEXTEST_TEST_THREADS=3 run_tests 'test(/^(apache|context|kafka_source)::/) - test(::full_)' "${build[@]}"
}

job_debezium() {
    prepare
    start_kafka
    scripts/fetch debezium >/dev/null
    run_tests 'test(/^debezium::/)' --test kafka
}

job_migration_tools() {
    prepare
    scripts/setup java python
    provide OUTBOX_TEST_MIGRATION_TOOLS scripts/fetch migration-tools
    run_tests 'test(/^migration_tools::/)' --test command
}

job_frameworks() {
    prepare
    scripts/setup node python
    provide OUTBOX_TEST_FRAMEWORKS scripts/fetch frameworks
    run_tests 'test(/^generate::frameworks::/)' --test command
}

job_released() {
    local generated='test(/^generate::rows::[a-z]+::/)'
    prepare
    provide OUTBOX_TEST_RELEASED scripts/fetch released
    start_kafka
    OUTBOX_TEST_GENERATOR=$OUTBOX_TEST_RELEASED run_tests "$released_tests | $generated"
}

job_other() {
    prepare
    run_tests_with_drivers "not ($(tests_on 'postgres|pooler|mariadb|sqlite') | $released_tests | $simulation_tests | $feature_tests | $schema_edit_tests | $broker_tests | $tests_with_own_servers)"
}

job_schema_edits() {
    prepare
    NEXTEST_SUCCESS_OUTPUT=immediate run_tests "$schema_edit_tests" --test edits --test fallbacks
}

job_features() {
    prepare
    scripts/setup drivers
    cargo fetch --locked --quiet
    run_tests "$feature_tests" --test features
    # The command without brokers, and with only one. With the feature `metrics-0_25`, both builds share the library.
    cargo clippy -p outbox-cli -p outbox-workspace-hack --features outbox/metrics-0_25 -- -D warnings
    cargo clippy -p outbox-cli -p outbox-workspace-hack --features outbox-cli/http -- -D warnings
}

job_packages() {
    scripts/setup kafka-client redis sqlite3
    scripts/site
    scripts/licenses check
    scripts/packages
    scripts/from-git
    scripts/from-git "$(realpath "${CARGO_TARGET_DIR:-target}/unpacked")"
}

job_diesel_async() {
    prepare
    satisfy drivers postgres
    cargo test --locked --manifest-path tests/diesel-async-0_9/Cargo.toml --target-dir "${CARGO_TARGET_DIR:-target}" \
        --config "build.rustc-workspace-wrapper='$PWD/scripts/lib/clippy'"
}

job_minimums() {
    scripts/minimums
}

job_adoption() {
    tests/adoption/existing-service
    tests/adoption/diesel
    tests/adoption/sqlite
}

job_semver() {
    scripts/semver
}

job_dist() {
    [[ $(id -u) == 0 ]] || die 'the job dist needs root, for debootstrap and chroot'
    scripts/setup debootstrap
    provide OUTBOX_TEST_DEBIAN scripts/fetch debian
    provide OUTBOX_TEST_DIST scripts/dist
    prepare
    run_tests 'test(/^packaged::/)' --test command
}
