# shellcheck shell=bash disable=SC2154 # The caller has made the scratch folder.
# Builds the program `compare` of the benchmarks. `build_released_compare` needs releases.sh.

# OUTBOX_BENCH_DEBUG selects debug builds, which show only whether a case works.
profile=release profile_folder=release
if [[ -n ${OUTBOX_BENCH_DEBUG-} ]]; then profile=dev profile_folder=debug; fi
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR

# usage: build_compare WORKSPACE DESTINATION
build_compare() {
    (cd "$1" && cargo build --profile "$profile" -p outbox-benches --no-default-features --bin compare)
    cp "$CARGO_TARGET_DIR/$profile_folder/compare" "$2"
}

# usage: build_released_compare DESTINATION
# Builds today's benchmarks against the library of the latest release.
build_released_compare() {
    local tree=$scratch/tree
    unpack_release "$latest_release" "$tree"
    rm -r "$tree/benches/src"
    cp -r benches/src benches/Cargo.toml "$tree/benches"
    adapt_to_release "$tree/benches/src"
    build_compare "$tree" "$1"
}
