//! Rejects unsupported platforms, and prepares the options' page for rustdoc.

use std::path::Path;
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

    let page = fs::read_to_string(OPTIONS_PAGE)?;
    let out_dir = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out_dir).join("configuration.md"), without_page_links(&page))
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
