//! Metrics as Prometheus scrapes them, and the alert rules.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::peers::peer_dir;
use crate::support::sidecar::Host;
use crate::support::{REPOSITORY, ReceiverProcess, http_get, reserved_address, wait};

/// Waits until the metrics contain all `lines`, then validates them with promtool.
fn expect(address: SocketAddr, lines: &[String]) {
    let mut found = String::new();
    wait::until(&format!("{lines:?}"), || {
        found = http_get(address, "/metrics", "*/*").unwrap_or_default();
        lines.iter().all(|line| found.lines().any(|one| one == line))
    });
    let promtool = peer_dir("prometheus").join("prometheus/usr/bin/promtool");
    let mut command = Command::new(promtool);
    let mut check = command.args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
    check.stdin.take().unwrap().write_all(found.as_bytes()).unwrap();
    assert!(check.wait().unwrap().success(), "{found}");
}

#[test]
fn outage_shows_in_sidecar_and_receiver_metrics() {
    let (mut host, [metrics_address, of_receiver]) =
        (Host::new(), [(); 2].map(|()| reserved_address()));
    host.receiver = None;
    let dir = host.env.receiver_dir(0);
    let log = host.log("a.log");
    std::fs::write(&log, "one\ntwo\n").unwrap();
    let (listen, pattern) = (metrics_address.to_string(), host.pattern());
    host.start(&["--metrics", &listen, "--tail", &pattern, "--start", "beginning"]);
    let up = |up| {
        let address = host.address;
        format!("logdrive_receiver_up{{destination=\"\",address=\"{address}\"}} {up}")
    };
    let count = |name: &str, value: u32| format!("logdrive_{name}{{destination=\"\"}} {value}");
    expect(
        metrics_address,
        &[count("spool_records", 2), count("records_delivered_total", 0), up(0)],
    );
    expect(metrics_address, &[count("files_open", 1), count("files_unread_bytes", 0)]);
    assert_eq!(http_get(metrics_address, "/ready", "*/*").unwrap(), "ok\n");
    // Prometheus sends this Accept header.
    let open_metrics =
        http_get(metrics_address, "/metrics", "application/openmetrics-text;version=1.0.0");
    assert!(open_metrics.unwrap().ends_with("\n# EOF\n"));
    let arguments = ["--metrics", &of_receiver.to_string()];
    host.receiver = Some(ReceiverProcess::start_at(host.address, &dir, &arguments));
    expect(
        metrics_address,
        &[count("spool_records", 0), count("records_delivered_total", 2), up(1)],
    );
    expect(of_receiver, &["logdrive_received_records_total 2".to_owned()]);
    host.stop();
}

#[test]
fn alert_rules_pass_promtool_tests() {
    let promtool = peer_dir("prometheus").join("prometheus/usr/bin/promtool");
    let rules = Path::new(REPOSITORY).join("examples/integrations/prometheus/alarms_test.yml");
    let output = Command::new(promtool).args(["test", "rules"]).arg(rules).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
