# shellcheck shell=bash
# The sources of released versions.

# shellcheck disable=SC2034 # scripts/fetch and scripts/semver read it.
latest_release=ef22d8e5

# usage: unpack_release COMMIT FOLDER
# The release gets today's lock file and the features that all tests share, so that most of its dependencies are already compiled.
unpack_release() {
    local commit=$1 tree=$2 version
    git cat-file -e "$commit^{commit}" 2>/dev/null || die "the released commit $commit is not in this clone; run git fetch --unshallow"
    mkdir -p "$tree"
    git archive "$commit" | tar -x -C "$tree"
    cp Cargo.lock "$tree"
    cp -rp tests/workspace-hack "$tree/tests"
    # Cargo shares the output of packages with the same name, version and path in their workspace, and only compares file times.
    version=0.0.$((16#$(git rev-parse "$commit" | cut -c1-7)))
    sed -i.bak -E "s/^version = \".*\"/version = \"$version\"/; /^outbox/ s/\"=[0-9.]+\"/\"=$version\"/" "$tree/Cargo.toml"
}

# usage: adapt_to_release FOLDER
# Edits today's programs in the folder so that they compile against the release. They need no edits until the public API changes.
adapt_to_release() {
    :
}
