//! Links the shared library with a soname for its ABI version, and so that it is never unloaded.

/// The oldest release whose programs can load this library. A new value would stop them from
/// finding it, so this does not follow the package's version. `CMakeLists.txt` reads it.
const SONAME_VERSION: &str = "0.1";

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_VENDOR").is_ok_and(|vendor| vendor == "apple") {
        // dyld never unloads a library that has thread-local variables.
        println!(
            "cargo:rustc-cdylib-link-arg=-Wl,-install_name,@rpath/liblogdrive.{SONAME_VERSION}.dylib"
        );
        return;
    }
    println!("cargo:rustc-cdylib-link-arg=-Wl,-soname,liblogdrive.so.{SONAME_VERSION}");
    // The host's threads hold our thread-locals, whose destructors would crash after an unload.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
