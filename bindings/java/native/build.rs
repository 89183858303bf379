//! Links the library so that it is never unloaded, although a JVM unloads libraries with their
//! class loader.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // JVM threads hold our thread-locals, whose destructors would crash after an unload.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
}
