# shellcheck shell=bash disable=SC2154 # common.sh sets the variables.
# Builds and runs the suites that `cargo test` leaves out.

# These have real processes, threads and clocks.
readonly WAITING=' (host|host/(http|server|store))$'
# Ends a suite that hangs. The tests that were still running have been named by then.
readonly DEADLINE=(timeout --foreground --verbose 30m)
# Gives each test a network namespace and a deadline.
readonly ISOLATE=$PWD/tests/isolate

# Lists the test programs in `$work`: `quick` for `cargo test`, and `suites`, split into `waiting` and `computing`.
build_suites() {
    aside cargo test "${WHOLE[@]}" --no-run --message-format=json-render-diagnostics >"$work/quick.json"
    aside cargo test "${WHOLE[@]}" --no-run --message-format=json-render-diagnostics --test '*' >"$work/all.json"
    aside cargo build "${WHOLE[@]}" --examples
    list_programs "$work/quick.json" >"$work/quick"
    list_programs "$work/all.json" | comm -13 "$work/quick" - >"$work/suites"
    [ -s "$work/quick" ] || fail 'cargo names no program of tests'
    grep -E "$WAITING" "$work/suites" >"$work/waiting"
    grep -vE "$WAITING" "$work/suites" >"$work/computing"
}

# Runs programs of tests one after another, each in the folder of its package, as cargo would.
run_tests() {
    local program package threads runner status=0
    while read -r program package; do
        printf '\n     Running %s (%s)\n' "$package" "${program##*/}"
        threads=$(nproc)
        runner=("${DEADLINE[@]}")
        if [[ " $package" =~ $WAITING ]]; then
            # These wait most of the time, except that HTTP's tests of load would starve each other.
            [[ $program == */http-* ]] || threads=$((3 * threads))
            runner=("$ISOLATE")
        fi
        (cd "$package" && RUST_TEST_THREADS=$threads "$2" "${runner[@]}" "$program" </dev/null) || {
            echo "error: the tests of $package (${program##*/}) ended with status $?"
            status=1
        }
    done <"$1"
    return "$status"
}

# Prints each test program in cargo's messages, and the folder of its package.
list_programs() {
    sed -n 's|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"test":true},"features":.*"executable":"\([^"]*\)".*|\2 \1|p' "$1" |
        sed "s| $PWD/| |" | sort
}
