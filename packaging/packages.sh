# Builds the release's packages in $packages, using $work for staging. Sourced after toolchain.sh.

command_features=cli,zookeeper
python_manifest=bindings/python/Cargo.toml

# Usage: package_platform TARGET
# Changes the environment, so call it in a subshell. Stages the JNI library for package_jar.
package_platform() {
    local static=()
    use_platform "$1"
    # Apart from the command, so that its features stay out of the libraries.
    cargo build --locked --profile dist -p logdrive-c -p logdrive-java
    [[ $1 != *-musl ]] || static=(-C target-feature=+crt-static -C link-self-contained=no -C link-arg=-pie)
    cargo rustc --locked --profile dist --features "$command_features" --bin logdrive -- "${static[@]}"
    # Only Zig's runtime has debug information, in a DWARF version that makes Valgrind 3.19 abort.
    "$llvm/llvm-objcopy" --strip-debug "$built/logdrive"
    "$llvm/llvm-objcopy" --strip-debug "$built/liblogdrive.so"
    package_archive "$1"
    [[ $1 == *-musl ]] || package_deb "$1"
    package_wheel "$1"
    stage_jni "$1"
}

# Usage: add_legal DIRECTORY TARGET MANIFEST [CARGO_ARGUMENT...]
# Our licences, and the notices and the SBOM of everything that is linked into a crate's binary.
add_legal() {
    local zig
    zig=$(python -c 'import ziglang; print(ziglang.__path__[0])')
    install -D -m 644 -t "$1" LICENSE*
    install -m 644 "$sysroot/share/doc/rust/COPYRIGHT-library.html" "$1/NOTICES-rust.html"
    install -m 644 "$zig/lib/libunwind/LICENSE.TXT" "$1/NOTICES-libunwind.txt"
    install -m 644 "$zig/LICENSE" "$1/NOTICES-zig.txt"
    [[ $2 != *-musl ]] || install -m 644 "$zig/lib/libc/musl/COPYRIGHT" "$1/NOTICES-musl.txt"
    python packaging/legal.py "$(sbom_of "$3" "$2")" "$@"
}

# cargo-cyclonedx writes a file beside each manifest of the workspace, so it runs in a copy.
copy_sources() {
    mkdir "$work/sources"
    git ls-files -z | xargs -0 cp --parents --target-directory "$work/sources"
}

# Usage: sbom_of MANIFEST TARGET
sbom_of() {
    local copy=$work/sources sbom
    sbom=$copy/$(dirname "$1")/$2.json
    [ -f "$sbom" ] || cargo cyclonedx --quiet --manifest-path "$copy/$1" --all-features --target "$2" \
        --format json --spec-version 1.5 --override-filename "$2" >&2
    sed -i "s|$copy|/logdrive|g" "$sbom"
    echo "$sbom"
}

# Usage: add_manuals DIRECTORY COMMAND...
add_manuals() {
    local share=$1 logdrive=("${@:2}") command
    mkdir -p "$share"/{man/man1,bash-completion/completions,fish/vendor_completions.d,zsh/site-functions}
    "${logdrive[@]}" man >"$share/man/man1/logdrive.1"
    for command in receive ship sidecar top sites level dump metrics doctor cat verify spool drain; do
        "${logdrive[@]}" man "$command" >"$share/man/man1/logdrive-$command.1"
    done
    "${logdrive[@]}" completion bash >"$share/bash-completion/completions/logdrive"
    "${logdrive[@]}" completion fish >"$share/fish/vendor_completions.d/logdrive.fish"
    "${logdrive[@]}" completion zsh >"$share/zsh/site-functions/_logdrive"
}

# A tree that works below any prefix, and a second archive with its symbols.
package_archive() {
    local name=logdrive-$version-$1 run=run-dynamic
    local root=$work/$name tar=(tar --directory "$work" --owner=0 --group=0 --create --gzip)
    [[ $1 != *-musl ]] || run=run-static
    env "${binutils[@]}" packaging/install-stripped.sh "$built/logdrive" "$root/bin/logdrive"
    env "${binutils[@]}" LIBRARY_DIR="$built" bindings/c/install.sh "$root"
    install -D -m 755 -t "$root/share/logdrive" packaging/uninstall.sh
    add_manuals "$root/share" "$tools/runtimes/$1/bin/$run" "$root/bin/logdrive"
    add_legal "$root/share/doc/logdrive" "$1" Cargo.toml --features "$command_features"
    add_legal "$root/share/doc/logdrive" "$1" bindings/c/Cargo.toml
    files_in "$name" ! -path '*/.debug/*' | "${tar[@]}" --file "$packages/$name.tar.gz" --files-from -
    files_in "$name" -path '*/.debug/*' | "${tar[@]}" --file "$packages/$name-debug.tar.gz" --files-from -
}

# Usage: files_in DIRECTORY FIND_EXPRESSION...
# Leaves out the directories: tar would reset the owner and mode of those in a user's prefix, and
# replace symbolic links to them.
files_in() {
    (cd "$work" && find "$@" ! -type d | sort)
}

# cargo-deb takes its files from a target directory, as package.metadata.deb lists them.
package_deb() {
    local root=$work/logdrive-$version-$1 staged=$work/deb/$1/dist tree=$work/deb/$1/tree
    mkdir -p "$staged"
    cp -r "$root/bin/logdrive" "$root/share" "$staged/"
    add_legal "$staged/legal" "$1" Cargo.toml --features "$command_features"
    CARGO_TARGET_DIR=$work/deb cargo deb --locked --no-build --no-strip --profile dist --target "$1" \
        --fast --compress-type gz --compress-system --output "$tree.deb"
    # cargo-deb writes no md5sums, and wraps the crate's description, which is too long for a synopsis.
    dpkg-deb --raw-extract "$tree.deb" "$tree"
    sed -zi 's/\(\nDescription:\).*\(\n logdrive receives\)/\1 crash-safe log receiver and shipper\2/' \
        "$tree/DEBIAN/control"
    packaging/install-manual.sh "$tree/usr/share/doc/logdrive"
    (cd "$tree" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    dpkg-deb --root-owner-group -Zgzip --build "$tree" "$packages"
}

package_wheel() {
    local policy=manylinux_${glibc_floor/./_} staged=$work/wheel/$1 unpacked
    [[ $1 != *-musl ]] || policy=musllinux_1_2
    maturin build --locked --profile dist --target "$1" --compatibility "$policy" --auditwheel check \
        --manifest-path "$python_manifest" --out "$staged"
    wheel unpack --dest "$staged" "$staged"/*.whl
    unpacked=$staged/logdrive-$version
    add_legal "$unpacked/logdrive-$version.dist-info/licenses" "$1" "$python_manifest"
    packaging/install-manual.sh "$unpacked/logdrive"
    # PEP 770's place for it. This one replaces maturin's, which also lists build tools.
    mkdir -p "$unpacked/logdrive-$version.dist-info/sboms"
    rm -f "$unpacked"/*.dist-info/sboms/*
    mv "$unpacked"/*.dist-info/licenses/*.cdx.json "$unpacked"/*.dist-info/sboms/
    wheel pack --dest-dir "$packages" "$unpacked"
}

stage_jni() {
    # As NativeLibrary.platform() names it.
    local folder=$work/jar/META-INF/native/linux-${1%%-*}
    [[ $1 != *-musl ]] || folder=$work/jar/META-INF/native/linux-musl-${1%%-*}
    add_legal "$folder" "$1" bindings/java/native/Cargo.toml
    mv "$folder"/{LICENSE*,NOTICES-{rust.html,libunwind.txt,zig.txt}} "$work/jar/META-INF/"
    "$llvm/llvm-strip" -o "$folder/liblogdrive_jni.so" "$built/liblogdrive_jni.so"
}

# One jar has the libraries of all platforms, and none that an earlier build left behind.
package_jar() {
    rm -rf bindings/java/target
    mvn --batch-mode --quiet -f bindings/java/pom.xml -Dmaven.test.skip -Dexec.skip package
    cp bindings/java/target/{"logdrive-$version.jar","module/logdrive-$version-module.jar"} "$packages/"
    cp bindings/java/pom.xml "$packages/logdrive-$version.pom"
    jar --update --file "$packages/logdrive-$version.jar" -C "$work/jar" META-INF
    jar --update --file "$packages/logdrive-$version-module.jar" -C "$work/jar" META-INF
}

# Usage: package_image TARGET...
# One OCI archive has the static commands of the musl targets, from the trees of package_archive.
package_image() {
    local target tree root architecture roots=()
    for target in "$@"; do
        [[ $target == *-musl ]] || continue
        tree=$work/logdrive-$version-$target root=$work/image/$target architecture=amd64
        [[ $target == x86_64-* ]] || architecture=arm64
        install -D -t "$root/usr/local/bin" "$tree/bin/logdrive"
        mkdir -p "$root/usr/local/share"
        cp -r "$tree/share/doc" "$root/usr/local/share/"
        roots+=("$architecture=$root")
    done
    [ ${#roots[@]} -gt 0 ] || return 0
    python3 packaging/image.py "$packages/logdrive-$version-image.tar" "$version" "${roots[@]}"
}

package_sources() {
    maturin sdist --manifest-path "$python_manifest" --out "$packages"
    cargo package --locked --no-verify --target-dir "$work/crates" -p logdrive-macros -p logdrive
    cp "$work"/crates/package/logdrive-{macros-,}"$version.crate" "$packages/"
}
