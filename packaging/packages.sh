# Builds the release's packages in $packages, using $work for staging. Sourced after toolchain.sh.

command_features=zookeeper
command_manifest=src/cli/Cargo.toml
python_manifest=bindings/python/Cargo.toml

# Usage: package_platform TARGET
# Changes the environment, so call it in a subshell. Stages the JNI library for package_jar.
package_platform() {
    local static=()
    use_platform "$1"
    # Apart from the command, so that its features stay out of the libraries.
    cargo build --locked --profile dist -p logdrive-c -p logdrive-java
    [[ $1 != *-musl ]] || static=(-C target-feature=+crt-static -C link-self-contained=no -C link-arg=-pie)
    cargo rustc --locked --profile dist -p logdrive-cli --features "$command_features" --bin logdrive \
        -- "${static[@]}"
    # Only Zig's runtime has debug information, in a DWARF version that makes Valgrind 3.19 abort.
    "$llvm/llvm-objcopy" --strip-debug "$built/logdrive"
    "$llvm/llvm-objcopy" --strip-debug "$built/liblogdrive.so"
    package_archive "$1"
    [[ $1 == *-musl ]] || package_deb "$1"
    package_wheel "$1"
    package_command_wheel "$1"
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
    for command in $("${logdrive[@]}" --help | sed -n '/^Commands:/,/^  help /{/^  help /!s/^  \([a-z]\+\) .*/\1/p}'); do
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
    add_legal "$root/share/doc/logdrive" "$1" "$command_manifest" --features "$command_features"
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
    add_legal "$staged/legal" "$1" "$command_manifest" --features "$command_features"
    CARGO_TARGET_DIR=$work/deb cargo deb --locked --no-build --no-strip --profile dist --target "$1" \
        --manifest-path "$command_manifest" --fast --compress-type gz --compress-system --output "$tree.deb"
    # cargo-deb writes no md5sums, and wraps the crate's description, which is too long for a synopsis.
    dpkg-deb --raw-extract "$tree.deb" "$tree"
    sed -zi 's/\(\nDescription:\).*\(\n logdrive receives\)/\1 crash-safe log receiver and shipper\2/' \
        "$tree/DEBIAN/control"
    packaging/install-manual.sh "$tree/usr/share/doc/logdrive"
    (cd "$tree" && find usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    dpkg-deb --root-owner-group -Zgzip --build "$tree" "$packages"
}

# Usage: wheel_policy TARGET
wheel_policy() {
    if [[ $1 == *-musl ]]; then echo musllinux_1_2; else echo "manylinux_${glibc_floor/./_}"; fi
}

# Usage: add_wheel_legal DIST_INFO TARGET MANIFEST [CARGO_ARGUMENT...]
add_wheel_legal() {
    add_legal "$1/licenses" "${@:2}"
    # PEP 770's place for the SBOM. Ours replaces maturin's, which also lists build tools.
    mkdir -p "$1/sboms"
    rm -f "$1"/sboms/*
    mv "$1"/licenses/*.cdx.json "$1/sboms/"
}

package_wheel() {
    local staged=$work/wheel/$1 policy unpacked
    policy=$(wheel_policy "$1")
    maturin build --locked --profile dist --target "$1" --compatibility "$policy" --auditwheel check \
        --manifest-path "$python_manifest" --out "$staged"
    wheel unpack --dest "$staged" "$staged"/*.whl
    unpacked=$staged/logdrive-$version
    add_wheel_legal "$unpacked/logdrive-$version.dist-info" "$1" "$python_manifest"
    packaging/install-manual.sh "$unpacked/logdrive"
    wheel pack --dest-dir "$packages" "$unpacked"
}

# The command of package_archive as a wheel. maturin would compile it again.
package_command_wheel() {
    local name=logdrive_cli-$version
    local unpacked=$work/command-wheel/$1/$name
    local data=$unpacked/$name.data info=$unpacked/$name.dist-info
    install -D -m 755 -t "$data/scripts" "$work/logdrive-$version-$1/bin/logdrive"
    # pip installs this below the environment's prefix. The folder `logdrive` is the other wheel's.
    packaging/install-manual.sh "$data/data/share/doc/logdrive"
    add_wheel_legal "$info" "$1" "$command_manifest" --features "$command_features"
    command_wheel_metadata "$info/licenses" >"$info/METADATA"
    command_wheel_tags "$1" >"$info/WHEEL"
    wheel pack --dest-dir "$packages" "$unpacked"
}

# Usage: command_wheel_metadata LICENCE_DIRECTORY
# There is no Requires-Python and no dependency, because the wheel has no Python code.
command_wheel_metadata() {
    local summary licence
    summary=$(sed -n 's/^description = "\(.*\)"/\1/p' "$command_manifest")
    licence=$(sed -n 's/^license = "\(.*\)"/\1/p' Cargo.toml)
    cat <<METADATA
Metadata-Version: 2.4
Name: logdrive-cli
Version: $version
Summary: $summary
Classifier: Environment :: Console
Classifier: Operating System :: POSIX :: Linux
Classifier: Programming Language :: Rust
Classifier: Topic :: System :: Logging
Description-Content-Type: text/markdown; charset=UTF-8
License-Expression: $licence
METADATA
    find "$1" -type f -printf 'License-File: %P\n' | sort
    echo
    cat src/cli/README.md
}

# Usage: command_wheel_tags TARGET
# Prints the file WHEEL, from whose tags `wheel pack` takes the wheel's name.
command_wheel_tags() {
    local processor=${1%%-*} policy
    policy=$(wheel_policy "$1")
    cat <<WHEEL
Wheel-Version: 1.0
Generator: logdrive $version
Root-Is-Purelib: false
Tag: py3-none-${policy}_$processor
WHEEL
    # The policy's older name, which maturin also gives to the other wheel.
    [ "$policy" != manylinux_2_17 ] || echo "Tag: py3-none-manylinux2014_$processor"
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
    cargo package --locked --no-verify --target-dir "$work/crates" -p logdrive-macros -p logdrive \
        -p logdrive-cli
    cp "$work"/crates/package/logdrive-{macros-,,cli-}"$version.crate" "$packages/"
}
