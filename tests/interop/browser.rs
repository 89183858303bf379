//! The web page of `logdrive metrics`, rendered by Chromium.

use std::process::Command;

use crate::support::peers::peer_dir;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::{http_get, reserved_address, wait};

#[test]
fn browser_renders_the_page_without_external_resources() {
    peer_dir("browser");
    let (env, address) = (TestEnv::new(), reserved_address());
    let client = env.client(&[address], "name=shop&close.deadline=0s");
    client.info("one");
    let listen = reserved_address();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["metrics", "--listen", &listen.to_string(), "--dir"]).arg(env.ring_dir());
    let _exporter = Running::start(&mut command);
    wait::until("the exporter reports the record", || {
        let metrics = http_get(listen, "/metrics", "*/*").unwrap_or_default();
        metrics.contains(r#"logdrive_spool_records{name="shop"} 1"#)
    });
    // Keep the browser from contacting the network.
    let silent =
        ["--disable-background-networking", "--disable-component-update", "--disable-sync"];
    let profile = format!("--user-data-dir={}", env.file("browser").display());
    let mut browser = Command::new("chromium");
    browser.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", &profile]);
    if logdrive::internals::testing::sys::file::effective_user() == 0 {
        browser.arg("--no-sandbox");
    }
    let url = format!("http://{listen}/");
    let shown = browser.args(silent).args(["--dump-dom", &url]).output().unwrap();
    let shown = String::from_utf8(shown.stdout).unwrap();
    assert!(shown.contains("<h2>Records per second</h2>"), "{shown}");
    assert!(shown.contains("shop: in the spool</td>") && shown.contains("<polyline"), "{shown}");
    let links = shown.split("http").count();
    assert_eq!(links, 2, "only the word in `http-equiv`: {shown}");
}
