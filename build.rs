//! Rejects unsupported platforms, detects `cold_path`, and prepares the options' page for rustdoc.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

const OPTIONS_PAGE: &str = "docs/configuration.md";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={OPTIONS_PAGE}");
    // One message is clearer than hundreds of type errors.
    if env::var_os("CARGO_CFG_UNIX").is_none() {
        println!(
            "cargo::error=logdrive supports only Linux and macOS. Declare it under \
             [target.'cfg(unix)'.dependencies] and log through `log` or `tracing`, or build in WSL."
        );
    }
    println!("cargo::rustc-check-cfg=cfg(has_cold_path)");
    if stable_minor_version().is_some_and(|minor| minor >= 95) {
        println!("cargo::rustc-cfg=has_cold_path");
    }
    let page = fs::read_to_string(OPTIONS_PAGE)?;
    let out_dir = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out_dir).join("configuration.md"), without_page_links(&page))
}

/// Returns the N of the latest Rust 1.N whose whole API the compiler has.
fn stable_minor_version() -> Option<u32> {
    let output = Command::new(env::var_os("RUSTC")?).arg("--version").output().ok()?;
    let version = String::from_utf8(output.stdout).ok()?;
    let minor: u32 = version.split('.').nth(1)?.parse().ok()?;
    if version.contains("-nightly") { minor.checked_sub(1) } else { Some(minor) }
}

/// Turns each `[PAGE.md](PAGE.md)` into the file's path, because rustdoc has no such page.
fn without_page_links(page: &str) -> String {
    let mut text = page.to_owned();
    for link in page.split("](").skip(1) {
        if let Some((name, _)) = link.split_once(".md)") {
            text = text.replace(&format!("[{name}.md]({name}.md)"), &format!("`docs/{name}.md`"));
        }
    }
    text
}
