//! Monitoring of applications through `top`, `metrics` and `doctor`, and receiver retention.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::support::process::logdrive_on_terminal;
use crate::support::site::Site;
use crate::support::{ReceiverProcess, http_get, lasting_address, logdrive, wait};

/// A process that logs its standard input; killed when dropped.
struct Program(Child);

impl Program {
    fn start(site: &Site, receiver: SocketAddr, options: &str) -> Self {
        Self::run(Command::new(env!("CARGO_BIN_EXE_logdrive")), site, receiver, options)
    }

    fn run(mut command: Command, site: &Site, receiver: SocketAddr, options: &str) -> Self {
        let url = site.url(&[receiver], options);
        command.args(["ship", "--to", &url]).stdin(Stdio::piped()).stderr(Stdio::null());
        Self(command.stdout(Stdio::null()).spawn().unwrap())
    }

    fn log(&mut self, lines: &str) {
        let stdin = self.0.stdin.as_mut().unwrap();
        stdin.write_all(lines.as_bytes()).unwrap();
        stdin.flush().unwrap();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// Waits until `logdrive top` lists the expected processes, each as `name state waiting`.
fn expect_on_top(site: &Site, expected: &[&str]) -> Value {
    let rings = site.ring_dir();
    let mut seen = Value::Null;
    wait::until(&format!("{expected:?}"), || {
        let output = logdrive(&["top", "--json", "shop", "--dir", rings.to_str().unwrap()]);
        seen = serde_json::from_slice(&output.stdout).unwrap();
        let lines = seen["processes"].as_array().unwrap().iter().map(|one| {
            let (name, state) = (one["name"].as_str().unwrap(), one["state"].as_str().unwrap());
            format!("{name} {state} {}", one["waiting_records"])
        });
        lines.eq(expected.iter().copied())
    });
    seen
}

/// Starts `logdrive metrics`, and returns its address and process.
fn exporter(site: &Site) -> (SocketAddr, Program) {
    let (listen, rings) = (lasting_address(), site.ring_dir());
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["metrics", "--listen", &listen.to_string(), "--dir", path(&rings)]);
    let exporter = Program(command.spawn().unwrap());
    wait::until("the page is there", || TcpStream::connect(listen).is_ok());
    (listen, exporter)
}

fn metrics(site: &Site) -> String {
    let output = logdrive(&["metrics", "--dir", path(&site.ring_dir())]);
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until `logdrive metrics` has all these lines.
fn expect_metrics(site: &Site, lines: &[&str]) {
    wait::until(&format!("{lines:?}"), || {
        let seen = metrics(site);
        lines.iter().all(|line| seen.lines().any(|one| one == *line))
    });
}

#[test]
fn an_outage_and_a_kill_show_without_a_word_from_the_program() {
    let (site, address) = (Site::new(), lasting_address());
    let receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let spool = site.spool_dir();
    let options = format!("name=shop&spool.dir={}", spool.display());
    let mut program = Program::start(&site, address, &options);
    program.log("one\ntwo\n");
    expect_metrics(&site, &["logdrive_records_delivered_total{name=\"shop\"} 2"]);
    let seen = expect_on_top(&site, &["shop running 0"]);
    assert_eq!(seen["processes"][0]["pid"], program.0.id());
    receiver.kill();
    program.log("three\n");
    expect_on_top(&site, &["shop running 1"]);
    let on_time = "logdrive_oldest_record_age_seconds{name=\"shop\"} 0";
    wait::until("it is behind", || !metrics(&site).lines().any(|line| line == on_time));
    let rings = site.ring_dir();
    let top = logdrive(&["top", "--dir", rings.to_str().unwrap()]);
    let text = String::from_utf8(top.stdout).unwrap();
    assert!(
        text.contains("UNREACHABLE") && text.contains(" offline") && !text.contains('\u{1b}'),
        "{text}"
    );
    drop(program);
    expect_on_top(&site, &["shop left 1"]);
    let label = "{name=\"shop\"}";
    expect_metrics(&site, &[&format!("logdrive_left_records{label} 1")]);
    let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let mut heir = Program::start(&site, address, &options);
    heir.log("four\n");
    expect_on_top(&site, &["shop running 0"]);
    let delivered = format!("logdrive_records_delivered_total{label} 2");
    expect_metrics(&site, &[&format!("logdrive_left_records{label} 0"), &delivered, on_time]);
}

#[test]
fn the_counts_of_a_name_go_on_when_its_program_ends() {
    let site = Site::new();
    let receiver = ReceiverProcess::start(&site.receiver_dir(0), &[]);
    let (listen, _exporter) = exporter(&site);
    let expect = |running: u32, delivered: u32| {
        let lines = [
            format!("logdrive_processes{{name=\"shop\",state=\"running\"}} {running}"),
            format!("logdrive_records_delivered_total{{name=\"shop\"}} {delivered}"),
        ];
        wait::until(&format!("{lines:?}"), || {
            let seen = http_get(listen, "/metrics", "*/*").unwrap_or_default();
            lines.iter().all(|line| seen.lines().any(|one| one == line))
        });
    };
    for run in 1..3 {
        let mut program = Program::start(&site, receiver.address, "name=shop");
        program.log("one\n");
        expect(1, 2 * run - 1);
        program.log("its last word\n");
        drop(program.0.stdin.take());
        expect(0, 2 * run);
    }
}

#[test]
fn systemd_is_told_when_a_receiver_works() {
    let site = Site::new();
    let socket = site.file("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env("NOTIFY_SOCKET", &socket);
    let any_port = SocketAddr::new(crate::support::own_host(), 0);
    let _receiver = ReceiverProcess::start_as(command, any_port, &site.receiver_dir(0), &[]);
    systemd.set_read_timeout(Some(wait::PATIENCE)).unwrap();
    let mut told = [0; 64];
    let bytes = systemd.recv(&mut told).unwrap();
    assert_eq!(&told[..bytes], b"READY=1\n");
}

#[test]
fn counters_include_short_jobs_and_survive_an_exporter_restart() {
    let site = Site::new();
    let receiver = ReceiverProcess::start(&site.receiver_dir(0), &[]);
    let job = || {
        let client = site.client(&[receiver.address], "name=job");
        client.info("one");
        client.close(wait::PATIENCE).unwrap();
    };
    // A job that runs before the first exporter creates the ring directory and leaves no counts.
    job();
    for expected in [1, 3] {
        let (listen, exporter) = exporter(&site);
        job();
        let text = http_get(listen, "/metrics", "*/*").unwrap();
        assert!(
            text.contains(&format!("records_delivered_total{{name=\"job\"}} {expected}\n")),
            "{text}"
        );
        drop(exporter);
        job();
    }
}

#[test]
fn top_rejects_a_missing_directory() {
    let output = logdrive(&["top", "--dir", path(&Site::new().file("missing"))]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn retention_by_size_holds_with_the_default_segment_size() {
    let site = Site::new();
    let receiver = ReceiverProcess::start(&site.receiver_dir(0), &["--keep-bytes", "2MiB"]);
    let client = site.client(&[receiver.address], "codec=none&ring.full=block");
    (0..40).for_each(|_| client.info("x".repeat(100_000)));
    client.close(wait::PATIENCE).unwrap();
    wait::until("only the newest segments are left", || {
        let files = std::fs::read_dir(site.receiver_dir(0).join("lines-0")).unwrap().flatten();
        (1 << 20..=2 << 20)
            .contains(&files.flat_map(|file| file.metadata()).map(|one| one.len()).sum::<u64>())
    });
}

#[test]
fn a_disk_that_refuses_files_shows() {
    let (site, address) = (Site::new(), lasting_address());
    let spool = site.spool_dir();
    let options = format!("name=shop&codec=none&spool.dir={}", spool.display());
    // The limit allows only the first, small segments.
    let mut shell = Command::new("sh");
    shell.args(["-c", "ulimit -f 512; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_logdrive")]);
    let mut program = Program::run(shell, &site, address, &options);
    program.log("one\n");
    expect_on_top(&site, &["shop running 1"]);
    program.log(&format!("{}\n", "x".repeat(1_000)).repeat(2_000));
    expect_metrics(&site, &["logdrive_spool_in_memory{name=\"shop\"} 1"]);
}

#[test]
fn the_table_on_a_terminal_goes_when_it_is_told_to() {
    let (status, shown) = logdrive_on_terminal(&["top", "nobody"], "q");
    assert!(status.success(), "{shown}");
    assert!(shown.contains("processes: 0"), "{shown}");
    assert!(shown.ends_with("\u{1b}[?1049l"), "the screen is as it was: {shown:?}");
}

#[test]
fn a_receiver_deletes_what_is_too_old_and_verify_knows() {
    let site = Site::new();
    let (dir, options) = (site.receiver_dir(0), site.file("receive.toml"));
    std::fs::write(&options, "keep = \"1s\"\nsegment-bytes = \"1MiB\"\n").unwrap();
    let metrics = lasting_address().to_string();
    let arguments = ["--config", options.to_str().unwrap(), "--metrics", &metrics];
    let address = lasting_address();
    let receiver = ReceiverProcess::start_at(address, &dir, &arguments);
    let client = site.client(&[receiver.address], "codec=none");
    let line = "x".repeat(1_000);
    (0..3_000).for_each(|_| client.info(&line));
    client.flush(wait::PATIENCE).unwrap();
    let files = || std::fs::read_dir(dir.join("lines-0")).unwrap().count();
    let verify =
        || serde_json::from_slice::<Value>(&logdrive(&["verify", "--json", path(&dir)]).stdout);
    wait::until("old files are gone", || {
        files() == 1 && verify().is_ok_and(|it| it["records"] == 0)
    });
    let (code, last) = receiver.terminate();
    assert_eq!(code, Some(0), "{last}");

    // Restart without retention, so that the new record cannot expire before it is verified.
    let _receiver = ReceiverProcess::start_at(address, &dir, &[]);
    client.info("new");
    client.close(wait::PATIENCE).unwrap();
    let account = verify().unwrap();
    assert_eq!((&account["complete"], &account["records"]), (&true.into(), &1.into()), "{account}");
    assert_eq!(account["instances"][0]["deleted"], 3_000, "{account}");
}

#[test]
fn a_receiver_leaves_others_their_room_on_the_disk() {
    let (site, address) = (Site::new(), lasting_address());
    let receiver =
        ReceiverProcess::start_at(address, &site.receiver_dir(0), &["--reserve", "1000TiB"]);
    let client = site.client(&[address], "");
    client.info("waits");
    wait::until("it is refused", || {
        client.stats().sender.receivers.iter().any(|one| !one.last_failure.is_empty())
    });
    receiver.terminate();
    let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    client.close(wait::PATIENCE).unwrap();
    assert_eq!(crate::support::cat(&[path(&site.receiver_dir(0))]).len(), 1);
}

#[test]
fn the_doctor_names_what_is_wrong_and_what_helps() {
    let (site, address) = (Site::new(), lasting_address());
    let url = site.url(&[address], "");
    let doctor = |url: &str, more: &[&str]| {
        let output = logdrive(&[&["doctor", url], more].concat());
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, text) = doctor(&url, &["--within", "1s"]);
    assert!(code == Some(1) && text.contains(&format!("BAD   {address}: ")), "{text}");
    let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let (code, text) = doctor(&url, &[]);
    assert!(code == Some(0) && text.contains(&format!("good  connected to {address}")), "{text}");
    let (code, text) = doctor(&url, &["--send"]);
    assert!(code == Some(0) && text.contains("the test record was acknowledged"), "{text}");
    let stored = crate::support::cat(&[path(&site.receiver_dir(0))]);
    assert_eq!(stored.len(), 1, "without --send none is logged: {stored:?}");
    // An empty label fails without a DNS query.
    let (code, text) = doctor("receivers://no..host/app", &["--within", "1s"]);
    assert!(code == Some(1) && text.contains("cannot resolve no..host"), "{text}");
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}
