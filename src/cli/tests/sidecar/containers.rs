//! Container logs, as kubelet and containerd write and rotate them.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;

use crate::Host;
use crate::support::listeners::Metrics;
use crate::support::{is_ready, reserved_address, test_env, wait};
use crate::verdict::verdict;

#[test]
fn line_split_by_a_rotation_is_reassembled() {
    const ROTATIONS: usize = 20;
    let mut host = Host::new();
    let log = host.log("pods/shop_web-0_1-2-3/nginx/0.log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    let write = |lines: &[String]| {
        let mut file = fs::File::options().append(true).create(true).open(&log).unwrap();
        let lines = lines.iter().map(|line| format!("2026-12-23T10:00:00.123456789Z {line}\n"));
        file.write_all(lines.collect::<String>().as_bytes()).unwrap();
    };
    let arguments = ["--tail", log.to_str().unwrap(), "--start", "beginning"];
    host.start(&arguments);
    write(&["stdout F first".to_owned()]);
    host.record("first");
    for number in 0..ROTATIONS {
        write(&[format!("stdout P begin {number}, "), format!("stderr F other {number}")]);
        // Kill before and after the rotation: neither half may be stored without the other.
        if number % 2 == 0 {
            host.signal("-KILL");
            host.start(&arguments);
        }
        fs::rename(&log, log.with_extension(format!("log.20261223-1000{number:02}"))).unwrap();
        write(&[format!("stderr F next {number}")]);
        if number % 3 == 0 {
            host.signal("-KILL");
            host.start(&arguments);
        }
        write(&[format!("stdout F end {number}")]);
        host.record(&format!("begin {number}, end {number}"));
    }
    assert_eq!(host.texts(1 + 3 * ROTATIONS).len(), 1 + 3 * ROTATIONS);
    host.stop();
}

#[test]
fn pod_lines_are_reassembled_and_have_pod_attributes() {
    let mut host = Host::new();
    let dir = host.log("shop_web-0_1-2-3/nginx").parent().unwrap().parent().unwrap().join("pods");
    let container = dir.join("shop_web-0_1-2-3/nginx");
    fs::create_dir_all(&container).unwrap();
    let time = "2026-12-23T10:00:00.123456789Z";
    let lines =
        ["stdout P one, ", "stderr F [error] two", "stdout F and its end", "stdout F three"];
    let text: String = lines.iter().map(|line| format!("{time} {line}\n")).collect();
    fs::write(container.join("0.log"), text).unwrap();
    let pattern = dir.join("*/*/*.log");
    host.start(&["--tail", pattern.to_str().unwrap(), "--start", "beginning"]);
    let record = host.record("one, and its end");
    assert_eq!(record["timestamp"], 1_798_020_000_123_u64);
    for (name, value) in [
        ("namespace", "shop"),
        ("pod", "web-0"),
        ("pod_uid", "1-2-3"),
        ("container", "nginx"),
        ("restart", "0"),
        ("stream", "stdout"),
    ] {
        assert_eq!(record["attributes"][name], value, "{name}");
    }
    let error = host.record("[error] two");
    assert_eq!(
        (&error["severity"], &error["attributes"]["stream"]),
        (&"ERROR".into(), &"stderr".into())
    );
    // Rotate as kubelet does.
    fs::rename(container.join("0.log"), container.join("0.log.20261223-100000")).unwrap();
    fs::write(container.join("0.log"), format!("{time} stdout F four\n")).unwrap();
    host.record("four");
    assert_eq!(host.texts(4).len(), 4);
    host.stop();
}

#[test]
fn pod_attributes_come_from_the_path_and_its_symlinks() {
    let id = "ab".repeat(32);
    let (named, pod) =
        (format!("names/cart-7_shop_app-{id}.log"), "mount/shop_cart-7_0f-8c/app/2.log");
    let docker = format!("docker/{id}/{id}-json.log");
    for tailed in [&named, pod, "any.log"] {
        let mut host = Host::new();
        let links = [
            ("any.log", &*named),
            (&named, &format!("../{pod}")),
            (pod, &format!("../../../{docker}")),
        ];
        for (link, target) in links {
            fs::create_dir_all(host.log(link).parent().unwrap()).unwrap();
            symlink(target, host.log(link)).unwrap();
        }
        fs::create_dir_all(host.log(&docker).parent().unwrap()).unwrap();
        let entry = r#"{"log":"hello\n","stream":"stdout","time":"2026-12-23T10:00:00Z"}"#;
        fs::write(host.log(&docker), format!("{entry}\n")).unwrap();
        host.start(&["--tail", host.log(tailed).to_str().unwrap(), "--start", "beginning"]);
        let attributes = &host.record("hello")["attributes"];
        let names = ["namespace", "pod", "pod_uid", "container", "restart", "container_id"];
        assert_eq!(
            names.map(|name| attributes[name].as_str().unwrap_or_default()),
            ["shop", "cart-7", "0f-8c", "app", "2", &id],
            "{tailed}"
        );
        host.stop();
    }
}

#[test]
fn the_daemon_set_reads_earlier_lines_once() {
    let mut host = Host::new();
    let pods = host.env.file("pods");
    let manifest = include_str!("../../../../examples/integrations/kubernetes/node.yaml");
    let flags = manifest.lines().filter_map(|line| line.trim().strip_prefix("- --"));
    let is_for_files = |flag: &&str| {
        ["tail", "start", "records", "deleted"].iter().any(|name| flag.starts_with(name))
    };
    let moved = |flag| format!("--{flag}").replace("/var/log/pods", pods.to_str().unwrap());
    let flags = Vec::from_iter(flags.filter(is_for_files).map(moved));
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let dir = pods.join("prod_web_1/app");
    fs::create_dir_all(&dir).unwrap();
    let mut log = fs::File::create(dir.join("0.log")).unwrap();
    for text in ["before the first start", "before the restart"] {
        writeln!(log, "2026-01-01T00:00:00.0Z stdout F {text}").unwrap();
        host.start(&flags);
        host.record(text);
        host.stop();
    }
    // The records of different runs have no defined order.
    let mut texts = host.texts(2);
    texts.sort();
    assert_eq!(texts, ["before the first start", "before the restart"]);
}

#[test]
fn a_lost_log_is_reported_under_the_sidecars_name_with_an_end() {
    let mut host = Host::new();
    let pattern = host.pattern();
    let arguments = ["--tail", &pattern, "--start", "beginning"];
    for name in ["read.log", "lost.log"] {
        fs::write(host.log(name), format!("{name}\n")).unwrap();
    }
    host.start(&arguments);
    host.texts(2);
    fs::remove_file(host.log("read.log")).unwrap();
    host.stop();
    fs::remove_file(host.log("lost.log")).unwrap();
    host.start(&arguments);
    host.texts(3);
    host.stop();
    let (_, output) = test_env::run("verify", &[host.env.receiver_dir(0)], &["--json"]);
    let account: serde_json::Value = serde_json::from_slice(&output).unwrap();
    let runs = account["instances"].as_array().unwrap();
    let sidecar = runs.iter().find(|run| run["records"] == 2).unwrap();
    let loss = runs.iter().find(|run| run["lost"] == 1).unwrap();
    for field in ["name", "host", "end"] {
        assert!(!loss[field].is_null() && loss[field] == sidecar[field], "{field}: {account}");
    }
}

#[test]
fn deleted_logs_beyond_the_limit_are_closed_and_verify_has_their_size() {
    const LINES: u64 = 12_000;
    let mut host = Host::new();
    host.receiver.take().unwrap().terminate();
    let metrics = Metrics(reserved_address());
    let glob = format!("--tail={}", host.log("pods/*/*/*.log").display());
    let flags = [&glob, "--start=beginning", "--set=spool.bytes_max=16MiB", "--set=codec=none"];

    // More than the spool's quota and the limit together, in entries of 2,000 bytes.
    for number in 0..LINES {
        host.write_pod_log("shop_web_1", &format!("{number:01967}"));
    }
    let address = format!("--metrics={}", metrics.0);
    host.start(&[&flags[..], &[&address, "--deleted-bytes-max=1MiB"]].concat());
    wait::until("it has the file open", || {
        is_ready(metrics.0).is_some() && metrics.sum("records_accepted_total") > 0
    });
    fs::remove_file(host.log("pods/shop_web_1/app/0.log")).unwrap();
    wait::until("it gives the file up", || metrics.sum("files_lost_bytes_total") > 0);
    let lost_bytes = metrics.sum("files_lost_bytes_total") as u64;
    assert_eq!(metrics.sum("files_deleted_bytes"), 0);

    host.start_receiver();
    host.stop();
    let (_, output) = test_env::run("verify", &[host.env.receiver_dir(0)], &["--json"]);
    let found: serde_json::Value = serde_json::from_slice(&output).unwrap();
    assert_eq!(found["lost_file_bytes"], lost_bytes, "{found}");

    let is_line = |text: &&String| text.starts_with('0');
    let absent = LINES - host.texts(1).iter().filter(is_line).count() as u64;
    assert_eq!(absent * 2000, lost_bytes);
    assert!(found["lost"].as_u64().unwrap().abs_diff(absent) <= absent / 10, "{absent}: {found}");
    let (_, line) = verdict(&host);
    assert!(line.contains(&format!("an estimate for {lost_bytes} unread bytes")), "{line}");
}
