# shellcheck shell=bash disable=SC2154 # common.sh sets the variables.
# The etcd servers that the tests of `coracle import` copy.

# Exports ETCD_PROGRAMS, paths with colons between them. Unless it is set already, it is Debian's etcd,
# which is only unpacked: installing it would start a server.
find_etcd() {
    if [ -z "${ETCD_PROGRAMS:-}" ]; then
        alone apt-get -qq update
        (cd "$work" && apt-get -qq -o APT::Sandbox::User="$(id -un)" download etcd-server)
        dpkg-deb --extract "$work"/etcd-server_*.deb "$work/etcd-server"
        ETCD_PROGRAMS=$work/etcd-server/usr/bin/etcd
    fi
    export ETCD_PROGRAMS
}
