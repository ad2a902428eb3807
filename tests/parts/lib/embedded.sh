# shellcheck shell=bash disable=SC2034,SC2153 # Variables are shared with common.sh and the parts.
# Shared by the parts for microcontrollers.

# What runs on a microcontroller: each a package, and its features beside the default ones.
readonly EMBEDDED=(
    'coracle'
    'coracle defmt'
    'coracle envelope,defmt'
    'coracle-board'
    'coracle-c'
    'coracle-flash'
    'coracle-flash defmt'
    'coracle-machines'
    'coracle-machines defmt'
    'coracle-rules'
)
# What core and the state machines build for, beside it.
readonly TARGETS=(thumbv6m-none-eabi thumbv7em-none-eabihf riscv32imac-unknown-none-elf)

# Lints a package with these features for the microcontroller. Further arguments are for cargo.
lint_embedded() {
    aside cargo clippy --locked --target "$TARGET" --package "$1" ${2:+--features "$2"} "${@:3}" -- -D warnings
}

# What the target must print, from within tests/firmware.
host_prints() {
    # It runs for a moment, and the profile of the images would take minutes.
    CARGO_PROFILE_DEV_OPT_LEVEL=0 CARGO_PROFILE_DEV_LTO=off CARGO_PROFILE_DEV_DEBUG=0 \
        aside cargo run --locked --quiet --package coracle-trace --target "$(host)"
}

# What this machine is called as a target.
host() {
    rustc --version --verbose | sed -n 's/^host: //p'
}
