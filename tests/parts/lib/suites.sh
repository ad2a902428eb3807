# shellcheck shell=bash disable=SC2154,SC2034 # common.sh sets the variables, and the parts use these.
# Builds and runs the suites that `cargo test --workspace` leaves out. A list has a line for each test program: its path, and
# the folder of its package.

# These use real processes, threads and clocks.
readonly WAITING=' (host|host/(http|server|store)|tests/promises)$'
# The suites of the gate, as cargo selects them and as the lists name them. `load` also makes cargo build
# the program of the product's simulator.
readonly GATE_TARGETS=(--test={processes,udp,stored,manual,load})
readonly GATE='/(processes|udp|stored|manual|load)-[0-9a-f]+ '
# Ends a suite that hangs. The tests that were still running have been named by then.
readonly DEADLINE=(timeout --foreground --verbose 30m)
# Gives each test a network namespace and a deadline.
readonly ISOLATE=$PWD/tests/tools/isolate
# The quick tests, the suites of the gate, and the other suites.
readonly QUICK=$parts/quick.list GATE_SUITES=$parts/gate.list FULL_SUITES=$parts/full.list

# Writes the first two lists, once for all parts. Later parts need no cargo, which would wait for other builds.
build_suites() {
    [ ! -e "$GATE_SUITES" ] || return 0
    { build_tests && build_tests --bin coracle; } | sort >"$QUICK"
    build_tests "${GATE_TARGETS[@]}" | grep -E "$GATE" >"$GATE_SUITES"
}

# Writes all three lists. Both lanes may call it at once.
build_all_suites() {
    build_suites
    [ ! -e "$FULL_SUITES" ] || return 0
    build_tests --test '*' | comm -13 "$QUICK" - | comm -13 "$GATE_SUITES" - >"$work/full.list"
    aside cargo build "${WHOLE[@]}" --examples
    mv "$work/full.list" "$FULL_SUITES"
}

# Builds test programs, and lists them.
build_tests() {
    aside cargo test "${WHOLE[@]}" --no-run --message-format=json-render-diagnostics "$@" >"$work/built.json"
    list_programs "$work/built.json" | grep . || fail 'cargo names no test program'
}

# Usage: run_tests LIST [ARGUMENT...]
# Runs test programs in order, each in the folder of its package, as cargo would.
run_tests() {
    local program package threads runner status=0
    while read -r program package; do
        printf '\n     Running %s (%s)\n' "$package" "${program##*/}"
        threads=$(nproc)
        runner=(aside "${DEADLINE[@]}")
        if [[ " $package" =~ $WAITING ]]; then
            # These wait most of the time, except that HTTP's load tests would starve each other.
            [[ $program == */http-* ]] || threads=$((3 * threads))
            runner=("${wrapper[@]}" "$ISOLATE")
        fi
        (cd "$package" && RUST_TEST_THREADS=$threads "${runner[@]}" "$program" "${@:2}" </dev/null) || {
            echo "error: the tests of $package (${program##*/}) ended with status $?"
            status=1
        }
    done <"$1"
    return "$status"
}
# A part may set a command that runs each real-time suite.
wrapper=()

# Usage: run_ignored SUITE[|SUITE...] [FILTER...]
# Runs and counts tests of the program's suites that need more than Rust.
run_ignored() {
    build_suites
    grep -E "/($1)-[0-9a-f]+ host$" "$GATE_SUITES" >"$work/chosen"
    [[ $1 != *http* ]] || build_tests --test http >>"$work/chosen"
    count run_tests "$work/chosen" --ignored "${@:2}"
}

# Prints each test program in cargo's messages, and the folder of its package.
list_programs() {
    sed -n 's|.*"manifest_path":"\([^"]*\)/Cargo.toml".*"test":true},"features":.*"executable":"\([^"]*\)".*|\2 \1|p' "$1" |
        sed "s| $PWD/| |" | sort
}

# Runs random sessions with the simulated program, from seed 1 to this one. The part `program` runs seed 0.
run_commands() {
    local seed program
    read -r program _ < <(grep -E '/coracle-[0-9a-f]+ host$' "$QUICK")
    for seed in $(seq "$1"); do
        SEED=$seed aside "$program" --quiet simulated::random::{machines,prompt,tired}:: ||
            fail "replay it with: SEED=$seed cargo test --bin coracle simulated::random"
    done
}
