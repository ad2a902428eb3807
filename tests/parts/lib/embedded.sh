# shellcheck shell=bash disable=SC2034,SC2153,SC2154 # Variables are shared with common.sh and the parts.
# Shared by the parts for microcontrollers.

# The libraries for microcontrollers, and their optional features.
readonly EMBEDDED=(coracle coracle-{board,c,flash,machines,rules})
readonly OPTIONAL=coracle/envelope,coracle/defmt,coracle-flash/defmt,coracle-machines/defmt
# The other targets that the core and the state machines build for.
readonly TARGETS=(thumbv6m-none-eabi thumbv7em-none-eabihf riscv32imac-unknown-none-elf)

# Runs clippy for the microcontroller, with these arguments for cargo.
lint_embedded() {
    aside cargo clippy --locked --target "$TARGET" "$@" -- -D warnings
}

# Runs a command for the two extremes: core alone without features, and all libraries with all of them.
for_both_configurations() {
    "$@" --package=coracle
    "$@" "${EMBEDDED[@]/#/--package=}" --features "$OPTIONAL"
}

# Runs a command for each library and feature alone.
for_each_configuration() {
    local package
    for package in "${EMBEDDED[@]}"; do "$@" --package="$package"; done
    for package in coracle coracle-flash coracle-machines; do "$@" --package="$package" --features defmt; done
    "$@" --package=coracle --features envelope,defmt
}

# Checks that these packages, with these features, link without an allocator.
check_no_alloc() {
    local argument crate checked found
    echo "-- $*"
    found=$(cargo tree --locked --target "$TARGET" "$@" --prefix none --edges normal,features,no-proc-macro)
    grep -q '^coracle v' <<<"$found" || fail 'cargo tree shows nothing'
    if grep -E ' feature "(alloc|std)"' <<<"$found"; then fail 'a dependency has its feature alloc or std'; fi
    # The metadata that clippy leaves is enough.
    lint_embedded "$@" --quiet --message-format=json >"$work/checked.json"
    for argument; do
        [[ $argument == --package=* ]] || continue
        crate=${argument#*=} crate=${crate//-/_}
        checked=$(grep -o "[^\"]*/lib$crate-[0-9a-f]*\.rmeta" "$work/checked.json")
        # Without an allocator, rustc must accept the crate and refuse alloc.
        link "$checked" "$crate" 2>"$work/link" || fail "$(cat "$work/link")"
        if link "$checked" "$crate" alloc 2>"$work/link"; then
            fail 'alloc was linked without an allocator, so the check proves nothing'
        fi
        grep -q 'no global memory allocator found' "$work/link" || fail "$(cat "$work/link")"
    done
}

# Checks a microcontroller program that uses these crates and has no allocator. The first argument
# is the first crate's metadata file.
link() {
    local checked=$1 crate folders=("$target_dir"/{"$TARGET"/,}debug/build/*/*/out)
    shift
    {
        echo '#![no_std]'
        for crate; do echo "extern crate $crate;"; done
        echo '#[panic_handler] fn panic(_: &core::panic::PanicInfo<'"'"'_>) -> ! { loop {} }'
    } | rustc --edition 2024 --crate-name linked --crate-type staticlib --target "$TARGET" \
        -C panic=abort "${folders[@]/#/-Ldependency=}" \
        --extern "$1=$checked" --emit metadata -o "$work/linked.rmeta" -
}

# Prints the output expected from the target. Call it from within tests/firmware.
host_prints() {
    # It runs only briefly, and building with the images' profile would take minutes.
    CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_PROFILE_DEV_LTO=off CARGO_PROFILE_DEV_DEBUG=0 \
        aside cargo run --locked --quiet --package coracle-trace --target "$(host)"
}

# Prints this machine's target triple.
host() {
    rustc --version --verbose | sed -n 's/^host: //p'
}
