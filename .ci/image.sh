# Sourced after common.sh.
. packaging/packages.sh

# Copies the shared libraries that the file $1 needs below the root directory $2.
install_libraries() {
    local library
    for library in $(ldd "$1" | grep -o '/[^ ]*'); do
        install -D "$library" "$2$library"
    done

    # The loader finds a compiler's own libraries only through its cache.
    install -D -m 644 /etc/ld.so.cache "$2/etc/ld.so.cache"
}

# Packages the command $1 and its shared libraries below $work, as `make release` packages its
# image. Sets `archive`, `version`, `platform` and `tree`.
package_command_image() {
    version=1.2.3
    packages=$work
    platform=$(uname -m)-unknown-linux-musl
    archive=$packages/logdrive-$version-image.tar
    tree=$work/logdrive-$version-$platform

    install -D --strip "$1" "$tree/bin/logdrive"
    install -D -m 644 -t "$tree/share/doc/logdrive" LICENSE*
    install_libraries "$tree/bin/logdrive" "$work/image/$platform"
    package_image "$platform"
}

package_debug_image() {
    package_command_image "$target_dir/debug/logdrive"
}
