# shellcheck shell=bash disable=SC2154 # `make_scratch` sets `scratch`.
# Shared by the scripts that follow the manual in a new project. The projects depend on the last commit, and read the working tree's pages.
source scripts/lib/steps.sh
source scripts/lib/servers.sh

repository=$PWD
workspace_target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR=$workspace_target/adoption CARGO_PROFILE_DEV_DEBUG=false NO_COLOR=1

# usage: block PAGE LANGUAGE [NUMBER]
# Prints the page's first block of code in this language, or the one with this number.
block() {
    awk -v start="\`\`\`$2" -v wanted="${3:-1}" '
        $0 == "```" { inside = 0 }
        inside { print; found = 1 }
        $0 == start { inside = ++seen == wanted }
        END { exit !found }' "$repository/outbox/docs/$1.md" || die "$1.md has no such block: ${*:2}"
}

# Fills in the manual's placeholders for the library's source.
pinned() {
    sed "s#\"REV\"#\"$(git -C "$repository" rev-parse HEAD)\"#; s#\"URL\"#\"file://$repository\"#"
}

# usage: linted CARGO_ARGUMENT...
linted() {
    cargo --config "build.rustc-workspace-wrapper='$repository/scripts/lib/clippy'" --quiet "$@"
}

# Puts the `outbox` command on the PATH.
install_command() {
    cargo build --quiet --locked --target-dir "$workspace_target" -p outbox-cli
    mkdir "$scratch/bin"
    cp "$workspace_target/debug/outbox" "$scratch/bin"
    PATH=$scratch/bin:$PATH
}

# usage: fails_with TEXT COMMAND [ARGUMENT...]
fails_with() {
    local output
    if output=$("${@:2}" 2>&1); then die "\`${*:2}\` did not fail: $output"; fi
    grep -qF -- "$1" <<<"$output" || die "\`${*:2}\` failed without \"$1\": $output"
}

# usage: prints TEXT COMMAND [ARGUMENT...]
prints() {
    local output
    output=$("${@:2}" 2>&1) || die "\`${*:2}\` failed: $output"
    grep -qF -- "$1" <<<"$output" || die "\`${*:2}\` did not print \"$1\": $output"
}
