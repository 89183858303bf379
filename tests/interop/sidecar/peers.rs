//! The sidecar with logrotate, nginx behind HAProxy and the OpenTelemetry SDK, each configured as
//! its manual says. Every line is checked by its number.

use std::fs;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use crate::support::peers::peer_dir;
use crate::support::process::Running;
use crate::support::sidecar::Host;
use crate::support::{REPOSITORY, reserved_address, wait};

/// The modes of logrotate, each for a file of this name.
const MODES: [(&str, &str); 5] = [
    ("renamed", "create"),
    ("packed", "create\ncompress"),
    ("packed-later", "create\ncompress\ndelaycompress"),
    ("copied", "copytruncate"),
    ("dated", "create\ndateext\ndateformat -%Y%m%d-ROUND"),
];

fn append(host: &Host, numbers: std::ops::Range<u32>) {
    for (name, _) in MODES {
        let path = host.log(&format!("{name}.log"));
        let mut file = File::options().append(true).create(true).open(path).unwrap();
        for number in numbers.clone() {
            writeln!(file, "{name} {number}").unwrap();
        }
    }
}

/// Returns the library path of the Debian packages unpacked at `root`.
pub fn libraries(root: &Path) -> String {
    let dirs = ["x86_64", "aarch64"].map(|machine| format!("usr/lib/{machine}-linux-gnu"));
    dirs.map(|dir| root.join(dir).to_str().unwrap().to_owned()).join(":")
}

fn rotate(host: &Host, round: &str) {
    let root = peer_dir("logrotate").join("logrotate");
    let config = host.env.file("logrotate.conf");
    let section = |(name, mode): (&str, &str)| {
        format!("{} {{\nrotate 9\n{mode}\n}}\n", host.log(&format!("{name}.log")).display())
    };
    fs::write(&config, MODES.map(section).concat().replace("ROUND", round)).unwrap();
    let mut command = Command::new(root.join("usr/sbin/logrotate"));
    command.env("LD_LIBRARY_PATH", libraries(&root)).arg("--force").arg("--state");
    command.arg(host.env.file("logrotate.state")).arg(config);
    assert!(command.status().unwrap().success());
}

#[test]
fn every_logrotate_mode_works_with_the_sidecar_running_or_down() {
    let mut host = Host::new();
    let pattern = host.pattern();
    let arguments = ["--tail", pattern.as_str(), "--start", "beginning"];
    append(&host, 0..50);
    host.start(&arguments);
    host.texts(MODES.len() * 50);
    // The sidecar is running.
    rotate(&host, "1");
    append(&host, 50..100);
    host.texts(MODES.len() * 100);
    host.signal("-KILL");
    // The sidecar is down, and each file is rotated twice with unread lines.
    append(&host, 100..150);
    rotate(&host, "2");
    append(&host, 150..200);
    rotate(&host, "3");
    append(&host, 200..250);
    host.start(&arguments);
    let texts = host.texts(MODES.len() * 250);
    for (name, _) in MODES {
        let prefix = format!("{name} ");
        let found = texts.iter().filter_map(|text| text.strip_prefix(&prefix));
        let numbers: Vec<u32> = found.map(|number| number.parse().unwrap()).collect();
        assert!(numbers.iter().copied().eq(0..250), "{name}: {numbers:?}");
    }
    host.stop();
}

fn get(address: SocketAddr, request: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

fn nginx(dir: &Path, front: SocketAddr, syslog: SocketAddr, posts: SocketAddr) -> Running {
    let (config, place) = (dir.join("nginx.conf"), dir.display());
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|name| format!("{name}_temp_path {place}/{name};")).concat();
    let text = format!(
        "daemon off; master_process off; pid {place}/nginx.pid; events {{}}\n\
         http {{ {temporary}\n\
         access_log {place}/logs/access.log;\n\
         access_log syslog:server={syslog},tag=nginx;\n\
         server {{ listen {front}; location / {{ return 200 'well'; }}\n\
         location /events {{ proxy_pass http://{posts}/; }} }} }}\n"
    );
    fs::write(&config, text).unwrap();
    let mut command = Command::new(peer_dir("nginx").join("nginx/usr/sbin/nginx"));
    Running::start(command.arg("-e").arg(dir.join("error.log")).arg("-c").arg(config))
}

fn haproxy(dir: &Path, front: SocketAddr, behind: SocketAddr, syslog: SocketAddr) -> Running {
    peer_dir("haproxy");
    let config = dir.join("haproxy.cfg");
    let text = format!(
        "global\n  log {syslog} local0\n\
         defaults\n  mode http\n  log global\n  option httplog\n\
         \x20 timeout client 30s\n  timeout server 30s\n  timeout connect 5s\n\
         listen web\n  bind {front}\n  server one {behind}\n"
    );
    fs::write(&config, text).unwrap();
    Running::start(Command::new("haproxy").args(["-db", "-f"]).arg(config))
}

#[test]
fn nginx_and_haproxy_logs_and_proxied_posts_arrive() {
    const REQUESTS: usize = 40;
    let mut host = Host::new();
    let [front, behind, syslog, posts] = [(); 4].map(|()| reserved_address());
    let (pattern, listen) = (host.pattern(), [syslog, posts].map(|address| address.to_string()));
    host.start(&[
        "--tail",
        &pattern,
        "--start=beginning",
        "--syslog",
        &listen[0],
        "--http",
        &listen[1],
    ]);
    wait::until("it listens", || [syslog, posts].iter().all(|it| TcpStream::connect(it).is_ok()));
    let dir = host.env.disk().to_owned();
    let _nginx = nginx(&dir, behind, syslog, posts);
    wait::until("nginx listens", || TcpStream::connect(behind).is_ok());
    let _haproxy = haproxy(&dir, front, behind, syslog);
    wait::until("HAProxy listens", || TcpStream::connect(front).is_ok());
    for number in 0..REQUESTS {
        let head = "HTTP/1.1\r\nHost: x\r\nConnection: close\r\n";
        let answer = get(front, &format!("GET /page/{number} {head}\r\n"));
        assert!(answer.ends_with("well"), "{answer}");
        let body = format!("event {number}");
        let length = body.len();
        let post = format!("POST /events {head}Content-Length: {length}\r\n\r\n{body}");
        let answer = get(front, &post);
        assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    }
    let count = |of: &dyn Fn(&serde_json::Value) -> bool| {
        host.records().iter().filter(|record| of(record)).count()
    };
    let is_page = |record: &serde_json::Value| {
        record["value"].as_str().is_some_and(|text| text.contains("GET /page/"))
    };
    for (what, of) in [
        (
            "the file",
            &(|one: &serde_json::Value| {
                is_page(one) && one["attributes"]["file"] != serde_json::Value::Null
            }) as &dyn Fn(&serde_json::Value) -> bool,
        ),
        ("nginx's syslog", &|one| is_page(one) && one["attributes"]["app"] == "nginx"),
        ("HAProxy's syslog", &|one| is_page(one) && one["attributes"]["app"] == "haproxy"),
        ("posts", &|one| one["value"].as_str().is_some_and(|text| text.starts_with("event "))),
    ] {
        wait::until(&format!("{what} arrives"), || count(of) >= REQUESTS);
        assert_eq!(count(of), REQUESTS, "{what}");
    }
    host.stop();
}

#[test]
fn the_open_telemetry_sdk_exports_over_http_and_grpc() {
    ["http", "grpc"].into_iter().for_each(export_with_open_telemetry);
}

fn export_with_open_telemetry(protocol: &str) {
    const RECORDS: usize = 1_000;
    let python = peer_dir("python").join("python/bin/python");
    let (mut host, address) = (Host::new(), reserved_address());
    host.start(&["--otlp", &address.to_string()]);
    wait::until("it listens", || TcpStream::connect(address).is_ok());
    let script = Path::new(REPOSITORY).join("tests/peers/open_telemetry.py");
    let mut command = Command::new(python);
    command.arg(script).args([address.to_string(), RECORDS.to_string()]).arg(protocol);
    assert!(command.status().unwrap().success());
    let texts = host.texts(RECORDS);
    assert!(texts.into_iter().eq((0..RECORDS).map(|number| format!("telemetry {number}"))));
    let record = host.record("telemetry 7");
    assert_eq!(record["severity"], "WARN");
    let attributes = &record["attributes"];
    assert_eq!((&attributes["service.name"], &attributes["number"]), (&"shop".into(), &"7".into()));
    host.stop();
}
