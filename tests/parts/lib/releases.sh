# shellcheck shell=bash disable=SC2154,SC2034 # common.sh sets the variables, and the parts use these.
# Builds the programs of earlier releases from git's history.

mapfile -t RELEASES < <(sed -n 's/^| .\([0-9a-f]\{7,\}\). |.*/\1/p' tests/promises/README.md)
[ ${#RELEASES[@]} -gt 0 ] || fail 'tests/promises/README.md lists no release'
readonly LATEST=${RELEASES[-1]}

has_commit() {
    git cat-file -e "$1^{commit}" 2>/dev/null
}

# Builds a release's program unless it is there, and exports its path as CORACLE_<commit>.
build_release() {
    local commit=$1 source="$work/$1" program build features=()
    has_commit "$commit" || skip "the history here lacks commit $commit"
    program=$(realpath -m "$target_dir-$commit/coracle")
    export "CORACLE_$commit=$program"
    [ ! -x "$program" ] || return 0
    echo "building the program of $commit"
    mkdir -p "$source" "${program%/*}"
    # Use fresh timestamps, so that cargo does not mistake another release's crates for these.
    git archive "$commit" | tar --extract --touch --directory "$source"
    # This shares our dependencies. Cargo keeps the release's own crates apart only if their version differs.
    build=$(realpath -m "$target_dir")
    [ "$(grep -m 1 '^version' "$source/Cargo.toml")" != "$(grep -m 1 '^version' Cargo.toml)" ] || build=$source/target
    # Its nodes are asked over UDP only, but its agents of services run too.
    ! grep -q '^service = ' "$source/host/Cargo.toml" || features=(--features service)
    (cd "$source" && CARGO_TARGET_DIR=$source/target CARGO_BUILD_BUILD_DIR=$build CARGO_PROFILE_DEV_DEBUG=0 \
        aside cargo build "${UNOPTIMISED[@]}" --quiet --no-default-features "${features[@]}" --bin coracle)
    # Copy and then rename, so that an interrupted copy is not mistaken for the program.
    cp "$source/target/debug/coracle" "$program.new"
    mv "$program.new" "$program"
}

# Builds the program of the latest release, and exports its path as CORACLE_EARLIER.
build_latest() {
    build_release "$LATEST"
    CORACLE_EARLIER=$(printenv "CORACLE_$LATEST")
    export CORACLE_EARLIER
}

# Builds a member with the libraries of the latest release, and exports its path as CORACLE_EARLIER_MEMBER.
build_latest_member() {
    local source="$work/member"
    mkdir -p "$source/host/server/src/bin"
    git archive "$LATEST" | tar --extract --touch --directory "$source"
    cp -r host/server/tests/server/service/earlier "$source/host/server/src/bin"
    local -x CARGO_BUILD_BUILD_DIR CARGO_TARGET_DIR=$source/target CARGO_PROFILE_DEV_DEBUG=0
    CARGO_BUILD_BUILD_DIR=$(realpath -m "$target_dir")
    (cd "$source" && aside cargo build "${UNOPTIMISED[@]}" --quiet -p coracle-server --bin earlier)
    export CORACLE_EARLIER_MEMBER=$source/target/debug/earlier
}
