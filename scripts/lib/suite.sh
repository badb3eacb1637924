# shellcheck shell=bash disable=SC2034 # scripts/test and scripts/jobs read the variables.
# The builds and the tools that scripts/test and scripts/jobs share.

# Cargo builds a package again for each set of features, so the scripts use only these two selections of packages. The first one shares
# its build with `cargo test`. The second one adds the library's remaining features, which are those of other drivers.
workspace=(--workspace --exclude outbox-drivers-tests --features outbox-cli/brokers)
drivers=(-p outbox-drivers-tests -p outbox-workspace-hack)

export RUST_BACKTRACE=${RUST_BACKTRACE:-0}

# usage: provide VARIABLE COMMAND [ARGUMENT...]
# Exports the command's output, unless the variable is already set.
provide() {
    local value=${!1-}
    [[ -n $value ]] || value=$("${@:2}")
    export "$1=$value"
}

fetch_nextest() {
    # Cargo searches its own folder first unless the PATH lists it, and that folder may have an outdated cargo-nextest.
    PATH=$(scripts/fetch nextest):$PATH:${CARGO_HOME:-$HOME/.cargo}/bin
}

# usage: list_tests NEXTEST_ARGUMENT...
# Prints the program and the name of each selected test, including those that `cargo test` ignores.
list_tests() {
    cargo nextest list --cargo-quiet --message-format oneline --run-ignored all "$@"
}

# usage: satisfy NEED...
# Installs, fetches and starts these needs of scripts/lib/needs.txt. A server is not started if its variable is already set.
satisfy() {
    local need packages=() wanted=" $* "
    for need; do
        case $need in
        asyncapi) packages+=(node) ;;
        ministack | tansu) packages+=(python) ;;
        languages) packages+=(node python) ;;
        *) packages+=("$need") ;;
        esac
    done
    if (($#)); then scripts/setup "${packages[@]}"; fi
    for need in asyncapi ministack tansu languages; do
        if [[ $wanted == *" $need "* ]]; then provide "OUTBOX_TEST_${need^^}" scripts/fetch "$need"; fi
    done
    if [[ $wanted == *' postgres '* && -z ${OUTBOX_TEST_POSTGRES-} ]]; then start_postgres; fi
    if [[ $wanted == *' pooler '* && -z ${OUTBOX_TEST_POOLER-} ]]; then start_pooler; fi
    if [[ $wanted == *' mariadb '* && -z ${OUTBOX_TEST_MARIADB-} ]]; then start_mariadb; fi
}

# Reads the output of `list_tests`, and prints what those tests need.
needs_of() {
    local tests need pattern
    tests=$(cat)
    while read -r need pattern; do
        if [[ $need == [a-z]* ]] && grep -qE "$pattern" <<<"$tests"; then echo "$need"; fi
    done <scripts/lib/needs.txt | sort -u
}

# usage: build_tests CARGO_ARGUMENT...
build_tests() {
    cargo test --no-run "$@" 2>&1 | grep --line-buffered -v '^ *Executable '
}
