//! Links the shared library with a soname for its ABI version, and so that it is never unloaded.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // The version follows cargo-c's convention: before 1.0, each minor version may break the ABI.
    let part = |name| std::env::var(name).expect("cargo sets the version");
    let (major, minor) = (part("CARGO_PKG_VERSION_MAJOR"), part("CARGO_PKG_VERSION_MINOR"));
    let version = if major == "0" { format!("0.{minor}") } else { major };
    if std::env::var("CARGO_CFG_TARGET_VENDOR").is_ok_and(|vendor| vendor == "apple") {
        // dyld never unloads a library that has thread-local variables.
        println!(
            "cargo:rustc-cdylib-link-arg=-Wl,-install_name,@rpath/liblogdrive.{version}.dylib"
        );
        return;
    }
    println!("cargo:rustc-cdylib-link-arg=-Wl,-soname,liblogdrive.so.{version}");
    // The host's threads hold our thread-locals, whose destructors would crash after an unload.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
