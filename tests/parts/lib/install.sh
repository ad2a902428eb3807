# shellcheck shell=bash disable=SC2154 # common.sh sets the variables.
# Installs and probes what the parts need.

# Runs an installation under a lock that all parts share.
alone() {
    flock --close "$parts/installing" "$@"
}

install_packages() {
    echo "installing $* with apt-get"
    alone apt-get -qq update && alone apt-get -qq install --yes --no-install-recommends "$@" >/dev/null
}

# Installs the tools that run and measure tests/firmware.
install_emulator() {
    local missing=()
    command -v qemu-system-arm >/dev/null || missing+=(qemu-system-arm)
    command -v arm-none-eabi-objdump >/dev/null || missing+=(binutils-arm-none-eabi)
    [ ${#missing[@]} -eq 0 ] || install_packages "${missing[@]}"
    if ! command -v qemu-run >/dev/null; then
        echo 'installing qemu-run with cargo'
        aside cargo install --quiet --locked --debug --config profile.dev.debug=false qemu-run
    fi
    qemu-system-arm --version | head -n 1
    qemu-run --version
}

install_miri() {
    grep -q "^$NIGHTLY" < <(rustup toolchain list) ||
        alone rustup toolchain install "$NIGHTLY" --profile minimal --no-self-update
    alone rustup component add --toolchain "$NIGHTLY" miri rust-src
}

# Installs the tools that create Debian containers.
install_debian() {
    if ! command -v systemd-nspawn >/dev/null || ! command -v mmdebstrap >/dev/null; then
        install_packages systemd-container mmdebstrap
    fi
}

# Whether this machine can create a namespace with a rule that drops datagrams.
probe_namespace() {
    local name="coracle-probe-$BASHPID" status=0
    ip netns add "$name" 2>"$work/probe" || return
    ip netns exec "$name" nft -f - 2>>"$work/probe" <<'END' || status=$?
add table inet probe
add chain inet probe input { type filter hook input priority 0; }
add rule inet probe input meta l4proto udp numgen random mod 1000 < 500 drop
END
    ip netns del "$name"
    return "$status"
}

# Creates a Python environment in $work/python, with these packages from PyPI.
install_python_packages() {
    if ! python3 -m venv "$work/python"; then
        install_packages python3-venv
        python3 -m venv --clear "$work/python"
    fi
    "$work/python/bin/pip" install --quiet "$@"
}

# Installs these packages from npm in $work/node, and exports NODE_PATH.
install_node_packages() {
    node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' || fail 'this part needs Node.js 26 or newer'
    npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$work/node" "$@"
    export NODE_PATH=$work/node/node_modules
}

# Skips the part unless it can make such namespaces.
need_namespaces() {
    if [ "$(id -u)" -ne 0 ]; then
        skip 'only root may make network namespaces'
    elif ! command -v ip >/dev/null || ! command -v nft >/dev/null; then
        skip 'the programs ip and nft are not both there'
    elif ! probe_namespace; then
        skip "the kernel refuses: $(tail -n 1 "$work/probe")"
    fi
}
