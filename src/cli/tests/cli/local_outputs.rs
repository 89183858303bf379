//! The local outputs, through the commands and the library.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::internals::bindings::client::AdapterApi;
use logdrive::internals::bindings::record::value::Value;
use logdrive::{Client, Severity};

use crate::support::process::{Running, logdrive_on_terminal};
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{logdrive, timing};

fn url(env: &TestEnv, place: &str, options: &str) -> String {
    let (rings, spool) = (env.ring_dir(), env.spool_dir());
    format!("{place}?ring.dir={}&spool.dir={}&{options}", rings.display(), spool.display())
}

fn file_url(env: &TestEnv, path: &Path, options: &str) -> String {
    url(env, &format!("file://{}", path.display()), options)
}

/// Puts a file in place of the directory `dir`, which root has created when it opened the client.
fn obstruct(dir: &Path) {
    if dir.exists() {
        fs::remove_dir_all(dir).unwrap();
    }
    fs::write(dir, "in the way").unwrap();
}

/// The lines without their timestamps.
fn untimed(text: &str) -> Vec<&str> {
    text.lines().map(|line| line.split_once("Z ").unwrap().1).collect()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn input(env: &TestEnv, text: &str) -> String {
    fs::write(env.file("input"), text).unwrap();
    env.file("input").display().to_string()
}

#[test]
fn an_idle_client_closes_a_deleted_log_and_the_next_one_keeps_its_mode() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let log = Client::open(&file_url(&env, &path, "")).unwrap();
    log.info("before");
    log.flush(TIMEOUT).unwrap();
    let is_open = || {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let mut targets = descriptors.filter_map(|it| fs::read_link(it.path()).ok());
        targets.any(|it| it.to_string_lossy().starts_with(&*path.to_string_lossy()))
    };
    assert!(is_open());
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    fs::remove_file(&path).unwrap();
    wait::until("the deleted log is closed", || !is_open());
    log.info("after");
    log.close(TIMEOUT).unwrap();
    assert_eq!(untimed(&read(&path)), ["INFO after"]);
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn a_file_gets_one_line_per_record_in_each_format() {
    let env = TestEnv::new();
    for format in ["text", "ecs"] {
        let path = env.file(&format!("new/dir/{format}.log"));
        let log = Client::open(&file_url(&env, &path, &format!("format={format}"))).unwrap();
        logdrive::warn!(log, user = "a b", "order {}\nFATAL \u{1b}[2J\u{9b}", 7);
        let stats = log.close(TIMEOUT).unwrap();
        let text = read(&path);
        assert_eq!((stats.sender.delivered, stats.sender.bytes_wire), (1, text.len() as u64));
        if format == "text" {
            assert_eq!(untimed(&text), [r#"WARN order 7\nFATAL \u{1b}[2J\u{9b} user="a b""#]);
        } else {
            assert!(!text.trim_end().contains(char::is_control), "{text}");
            let object: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert_eq!(object["message"], "order 7\nFATAL \u{1b}[2J\u{9b}");
        }
    }
}

#[test]
fn a_layout_gets_the_location_thread_and_precision_that_it_shows() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let layout =
        "{time:%Y %9f} {level:<5} {pid} [{thread}] {file}:{line} {logger}: {message} {fields}";
    let log = Client::open(&file_url(&env, &path, &format!("layout={layout}"))).unwrap();
    let write = || {
        for _ in 0..20 {
            logdrive::warn!(log.named("db"), ms = 731, "slow\nrequest {}", 7);
        }
        line!() - 2
    };
    let line = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("worker".to_owned());
        thread.spawn_scoped(scope, write).unwrap().join().unwrap()
    });
    assert_eq!(log.close(TIMEOUT).unwrap().sender.delivered, 20);
    let text = read(&path);
    let pid = std::process::id();
    let expected =
        format!(" WARN  {pid} [worker] local_outputs.rs:{line} db: slow\n\trequest 7 ms=731\n");
    let times = Vec::from_iter(text.split_terminator(&expected));
    assert!(times.len() == 20 && times.iter().all(|time| time.len() == 14), "{text}");
    assert!(times.iter().any(|time| !time.ends_with("000000")), "{text}");
}

#[test]
fn the_line_of_a_formatter_is_written_as_it_is_unless_there_is_a_layout_or_json() {
    let env = TestEnv::new();
    let paths = ["own.log", "layout.log", "json.log"].map(|name| env.file(name));
    let options = format!(
        "redact=card&destination.b=file://{}&destination.b.layout={{level}} {{message}} {{fields}}\
         &destination.c=file://{}&destination.c.format=json",
        paths[1].display(),
        paths[2].display()
    );
    let log = Client::open(&file_url(&env, &paths[0], &options)).unwrap();
    let mut writer = logdrive::facade::Writer::new(&log);
    writer.write_all(b"[main] failed\n\tat pay\nFATAL \x1b\n").unwrap();
    // A sink with a pattern passes the line beside the message.
    let line = ("logdrive.line", Value::String(b"[shop] paid with 4111111111"));
    let attributes = [("card", Value::String(b"4111111111")), line];
    AdapterApi::of(&log).log_borrowed(Severity::Warn, None, None, b"paid", &attributes).unwrap();
    log.close(TIMEOUT).unwrap();
    let first = "[main] failed\n\t\tat pay\n\tFATAL \\u{1b}\n";
    let own = "[main] failed\n\tat pay\nFATAL \x1b\n[shop] paid with [REDACTED]\n";
    assert_eq!(read(&paths[0]), own);
    assert_eq!(read(&paths[1]), format!("INFO {first}WARN paid card=[REDACTED]\n"));
    let json = read(&paths[2]);
    assert!(json.contains(r#""message":"paid","card":"[REDACTED]","host.name":"#), "{json}");
}

#[test]
fn a_formatters_line_is_cut_only_by_its_own_size() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let log = Client::open(&file_url(&env, &path, "record.bytes_max=4KiB&redact=card")).unwrap();
    let text = "x".repeat(3000);
    let line = format!("[shop] {text} 4111111111");
    let attributes = [
        ("hidden", Value::String(text.as_bytes())),
        ("card", Value::String(b"4111111111")),
        ("logdrive.line", Value::String(line.as_bytes())),
        ("logdrive.end", Value::String(b"\r\n")),
    ];
    AdapterApi::of(&log)
        .log_borrowed(Severity::Warn, None, Some(1), text.as_bytes(), &attributes)
        .unwrap();
    log.close(TIMEOUT).unwrap();
    assert_eq!(read(&path), format!("[shop] {text} [REDACTED]\r\n"));
}

#[test]
fn a_notice_is_json_after_a_json_line_and_before_a_formatters_first_line() {
    for (earlier, has_formatter, is_json) in [
        ("{\"from\":\"an earlier run\"}\n", false, true),
        ("text\n", true, false),
        ("", true, true),
        ("", false, false),
    ] {
        let env = TestEnv::new();
        let path = env.file("app.log");
        fs::write(&path, earlier).unwrap();
        let log = Client::open(&file_url(&env, &path, "")).unwrap();
        let _writer = has_formatter.then(|| logdrive::facade::Writer::new(&log));
        log.warn("logdrive: set level=debug");
        log.close(TIMEOUT).unwrap();
        let notice = read(&path).split_off(earlier.len());
        assert!(notice.contains("set level=debug"), "{notice}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&notice).is_ok(), is_json, "{notice}");
    }
}

#[test]
fn a_json_output_converts_the_stored_lines_of_a_formatter() {
    let env = TestEnv::new();
    let path = env.file("logs/app.log");
    let log = Client::open(&file_url(&env, &path, "warnings=false")).unwrap();
    obstruct(&env.file("logs"));
    for line in [&b"one\r\n"[..], b"\xff\xfe\xe9\0\n\0"] {
        let attributes =
            [("logdrive.line", Value::String(line)), ("logdrive.end", Value::String(b""))];
        AdapterApi::of(&log).log_borrowed(Severity::Warn, None, None, b"", &attributes).unwrap();
    }
    log.flush(Duration::ZERO).unwrap_err();
    wait::until("the records are stored", || log.stats().sender.stored == 2);
    log.close(Duration::ZERO).unwrap_err();
    fs::remove_file(env.file("logs")).unwrap();
    let log = Client::open(&file_url(&env, &path, "format=json")).unwrap();
    wait::until("the records are written", || read(&path).lines().count() == 2);
    log.close(TIMEOUT).unwrap();
    let parse = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["message"].clone();
    assert_eq!(Vec::from_iter(read(&path).lines().map(parse)), ["one", "é"]);
}

#[test]
fn a_layout_in_another_syntax_gives_a_warning_and_the_default_line() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let config = Client::builder().url(&file_url(&env, &path, "layout=%d{ISO8601} %m%n"));
    let (sender, warnings) = std::sync::mpsc::channel();
    let config = config.on_warning(move |warning| _ = sender.send(warning.message.clone()));
    let log = config.open().unwrap();
    log.info("hello");
    log.close(TIMEOUT).unwrap();
    assert_eq!(untimed(&read(&path)), ["INFO hello"]);
    let mut warnings = std::iter::from_fn(|| warnings.recv_timeout(TIMEOUT).ok());
    assert!(warnings.any(|warning| warning.contains("set a layout such as `{time:%F %T} {level}")));
}

#[test]
fn lines_that_wait_in_the_spool_keep_the_layout_of_their_run() {
    let env = TestEnv::new();
    let path = env.file("logs/app.log");
    let open =
        |layout| Client::open(&file_url(&env, &path, &format!("warnings=false&layout={layout}")));
    let log = open("first {pid} {message}").unwrap();
    obstruct(&env.file("logs"));
    (0..3).for_each(|number| logdrive::info!(log, "order {number}"));
    log.flush(Duration::ZERO).unwrap_err();
    wait::until("the records are stored", || log.stats().sender.stored == 3);
    log.close(Duration::ZERO).unwrap_err();
    fs::remove_file(env.file("logs")).unwrap();
    let log = open("second {message}").unwrap();
    log.info("run");
    log.close(TIMEOUT).unwrap();
    let pid = std::process::id();
    let expected = (0..3).map(|number| format!("first {pid} order {number}"));
    let text = read(&path);
    assert!(text.lines().filter(|line| *line != "second run").eq(expected), "{text}");
}

#[test]
fn the_lines_of_an_earlier_run_reach_the_file_with_its_own_date() {
    let env = TestEnv::new();
    let options = "name=job&warnings=false";
    let (first, second) = (env.file("2026-12-09/job-99.log"), env.file("2026-12-10/job-100.log"));
    let log = Client::open(&file_url(&env, &first, options)).unwrap();
    obstruct(first.parent().unwrap());
    log.info("run one");
    log.close(Duration::ZERO).unwrap_err();
    fs::remove_file(first.parent().unwrap()).unwrap();
    let other = Client::open(&file_url(&env, &env.file("2026-12-09/audit-99.log"), options));
    assert_eq!(other.unwrap().close(TIMEOUT).unwrap().sender.adopted_delivered, 0);
    let log = Client::open(&file_url(&env, &second, options)).unwrap();
    log.info("run two");
    log.close(TIMEOUT).unwrap();
    assert_eq!(untimed(&read(&first)), ["INFO run one"]);
    assert_eq!(untimed(&read(&second)), ["INFO run two"]);
}

#[test]
fn a_flushed_line_is_in_the_file_at_once_and_in_the_statistics_without_a_further_flush() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let client = Client::open(&file_url(&env, &path, "flush_on=info&layout={message}")).unwrap();
    let mut expected = String::new();
    for number in 1..=300 {
        client.log(Severity::Info, number.to_string()).unwrap();
        expected += &format!("{number}\n");
        assert_eq!(read(&path), expected);
        if number == 100 {
            client.flush(TIMEOUT).unwrap();
            assert_eq!(client.stats().sender.delivered, 100);
        }
    }
    wait::until("the sender has stored the outcomes", || client.stats().sender.delivered == 300);
    let stats = client.stats().sender;
    assert_eq!((stats.stored, stats.receivers[0].records), (0, 300));
    assert_eq!(stats.receivers[0].bytes, expected.len() as u64);
}

fn hidden_files(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with('.')).collect()
}

#[test]
fn clients_that_open_and_close_concurrently_leave_only_their_lines() {
    let env = TestEnv::new();
    let path = env.file("logs/app.log");
    let url = file_url(&env, &path, "layout={message}");
    let ship = |number: usize| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--to", &url]).stdin(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().unwrap();
        writeln!(child.stdin.take().unwrap(), "{number}").unwrap();
        child
    };
    for mut child in Vec::from_iter((0..8).map(ship)) {
        assert!(child.wait().unwrap().success());
    }
    let mut lines = Vec::from_iter(read(&path).lines().map(|it| it.parse::<usize>().unwrap()));
    lines.sort_unstable();
    assert_eq!(lines, Vec::from_iter(0..8));
    assert_eq!(hidden_files(&env.file("logs")), [""; 0]);
}

#[test]
fn the_redo_log_of_a_killed_run_stays_until_its_spool_is_recovered() {
    for next_name in ["job-1.log", "job-2.log"] {
        let env = TestEnv::new();
        let (dir, path) = (env.file("logs"), env.file("logs/job-1.log"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--to", &file_url(&env, &path, "name=job")]);
        let mut killed = command.stdin(Stdio::piped()).spawn().unwrap();
        writeln!(killed.stdin.as_mut().unwrap(), "killed").unwrap();
        wait::until("the line is written", || read(&path).contains("killed"));
        killed.kill().unwrap();
        killed.wait().unwrap();
        let run = |path: &Path, options| {
            let log = Client::open(&file_url(&env, path, options)).unwrap();
            log.info("closed");
            log.close(TIMEOUT).unwrap();
        };
        run(&path, "name=other");
        assert_eq!(hidden_files(&dir), [".redo-job-1%2Elog"]);
        run(&dir.join(next_name), "name=job");
        assert_eq!(hidden_files(&dir), [""; 0], "{next_name}");
        assert_eq!(read(&path).matches("killed").count(), 1);
    }
}

#[test]
fn a_failed_rotation_is_a_warning() {
    let env = TestEnv::new();
    // The name leaves no room for a time.
    let path = env.file(&"x".repeat(240));
    let (warnings, received) = std::sync::mpsc::channel();
    let mut config =
        logdrive::Config::from_url(&file_url(&env, &path, "rotate.bytes=1KiB")).unwrap();
    config.on_warning(move |warning| warnings.send(warning.message.clone()).unwrap());
    let log = Client::start(&config).unwrap();
    (0..100).for_each(|number| log.info(format!("order {number} is paid")));
    log.close(TIMEOUT).unwrap();
    assert_eq!(read(&path).lines().count(), 100);
    assert!(received.recv_timeout(TIMEOUT).unwrap().starts_with("cannot rotate "));
}

#[test]
fn clients_of_one_process_share_a_rotating_file() {
    let env = TestEnv::new();
    let url = file_url(&env, &env.file("logs/app.log"), "rotate.bytes=1KiB&batch.records_max=7");
    let clients = [0, 1, 2].map(|_| Client::open(&url).unwrap());
    (0..900).for_each(|number| clients[number % 3].info(format!("{number:03}")));
    clients.into_iter().for_each(|client| drop(client.close(TIMEOUT).unwrap()));
    let mut text = String::new();
    for entry in fs::read_dir(env.file("logs")).unwrap().map(Result::unwrap) {
        assert!(entry.metadata().unwrap().len() <= 1024);
        text += &read(&entry.path());
    }
    let mut found = untimed(&text);
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter((0..900).map(|number| format!("INFO {number:03}"))));
}

#[test]
fn an_unwritable_file_keeps_records_in_the_spool_until_drain_can_write_them() {
    let env = TestEnv::new();
    let path = env.file("logs/app.log");
    let url = file_url(&env, &path, "name=shop&warnings=false");
    let log = Client::open(&url).unwrap();
    obstruct(&env.file("logs"));
    let error = Client::open(&url).unwrap_err().to_string();
    assert!(error.ends_with("logs/app.log: not a directory"), "{error}");
    log.info("kept");
    wait::until("the failure is reported", || {
        log.stats().sender.delivery_errors().contains("Not a directory")
    });
    assert!(log.close(Duration::ZERO).is_err());
    let doctor = logdrive(&["doctor", &url]);
    let printed = String::from_utf8(doctor.stdout).unwrap();
    assert!(
        doctor.status.code() == Some(1) && printed.contains("app.log is not writable"),
        "{printed}"
    );

    fs::remove_file(env.file("logs")).unwrap();
    assert!(logdrive(&["doctor", &url]).status.success() && !env.file("logs").exists());
    let drain = logdrive(&["drain", env.spool_dir().to_str().unwrap(), "--to", &url]);
    assert!(drain.status.success(), "{drain:?}");
    assert_eq!(untimed(&read(&path)), ["INFO kept"]);
}

#[test]
fn a_file_follows_renaming_and_truncation_by_logrotate() {
    let env = TestEnv::new();
    let (path, rotated) = (env.file("app.log"), env.file("app.log.1"));
    let log = Client::open(&file_url(&env, &path, "")).unwrap();
    let write = |text: &str| {
        log.info(text);
        log.flush(TIMEOUT).unwrap();
        assert_eq!(untimed(&read(&path)), [format!("INFO {text}")]);
    };
    write("first");
    fs::rename(&path, &rotated).unwrap();
    write("after a rename");
    fs::write(&path, "").unwrap();
    write("after truncation");
    assert!(!read(&path).contains('\0'));
    assert_eq!(untimed(&read(&rotated)), ["INFO first"]);
}

#[test]
fn a_sidecar_follows_a_rotating_file_and_never_reads_its_own_output() {
    let env = TestEnv::new();
    let (source, copy) = (env.file("logs/app.log"), env.file("logs/copy.log"));
    let options = "rotate.bytes=4KiB&rotate.compress=true";
    let log = Client::open(&file_url(&env, &source, options)).unwrap();
    let (to, glob) = (file_url(&env, &copy, ""), env.file("logs/*.log"));
    let arguments =
        ["sidecar", "--start", "beginning", "--to", &to, "--tail", glob.to_str().unwrap()];
    let _sidecar = Running::start(
        Command::new(env!("CARGO_BIN_EXE_logdrive")).args(arguments).stderr(Stdio::null()),
    );
    for round in 0..4 {
        (0..100).for_each(|number| log.info(format!("#{}", 100 * round + number)));
        let last = format!("#{} file=", 100 * round + 99);
        wait::until("the sidecar has copied the lines", || read(&copy).contains(&last));
    }
    let text = read(&copy);
    let numbers = text
        .lines()
        .map(|line| line.split(['#', ' ']).nth_back(1).unwrap().parse::<u32>().unwrap());
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(0..400));
}

#[test]
fn standard_streams_have_colour_only_on_a_terminal() {
    let env = TestEnv::new();
    let input = input(&env, "hello\n");
    let ship = |place| logdrive(&["ship", "--to", &url(&env, place, ""), &input]);
    assert_eq!(untimed(str::from_utf8(&ship("stdout://").stdout).unwrap()), ["INFO hello"]);
    let on_stderr = ship("stderr://");
    assert!(on_stderr.stdout.is_empty());
    assert!(String::from_utf8(on_stderr.stderr).unwrap().contains("Z INFO hello\n"));
    let (_, shown) =
        logdrive_on_terminal(&["ship", "--to", &url(&env, "stdout://", ""), &input], "");
    let is_allowed = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    assert_eq!(shown.contains("\x1b[32mINFO\x1b[0m hello"), is_allowed, "{shown}");
}

#[test]
fn stalled_or_closed_stdout_loses_no_records() {
    let env = TestEnv::new();
    let lines = Vec::from_iter((0..5000).map(|number| format!("line {number}")));
    let (input, url) = (input(&env, &(lines.join("\n") + "\n")), url(&env, "stdout://", "name=n"));
    let spool = env.spool_dir().display().to_string();
    let run = |arguments: &[&str], has_reader: bool| {
        let (reader, writer) = std::io::pipe().unwrap();
        let reader = has_reader.then_some(reader);
        let status = Command::new(env!("CARGO_BIN_EXE_logdrive"))
            .args(arguments)
            .args(["--to", &url, "--deadline", "1s"])
            .stdout(writer)
            .stderr(Stdio::null())
            .status();
        assert_eq!(status.unwrap().code(), Some(1));
        let mut text = String::new();
        reader.into_iter().for_each(|mut it| _ = it.read_to_string(&mut text).unwrap());
        text
    };
    let mut text = run(&["ship", &input], true);
    run(&["drain", &spool], false);
    text += str::from_utf8(&logdrive(&["drain", &spool, "--to", &url]).stdout).unwrap();
    assert_eq!(untimed(&text), Vec::from_iter(lines.iter().map(|line| format!("INFO {line}"))));
}

/// Runs a shell script in which `$0` is the program and `$1` is `url`.
fn shell(env: &TestEnv, script: &str, url: &str) -> std::process::Output {
    let mut command = Command::new("sh");
    command.args(["-c", script, env!("CARGO_BIN_EXE_logdrive"), url]);
    command.current_dir(env.file(".")).output().unwrap()
}

#[test]
fn a_path_to_standard_output_shares_the_offset_of_the_stream() {
    let env = TestEnv::new();
    std::os::unix::fs::symlink("/dev/stdout", env.file("link")).unwrap();
    for path in [Path::new("/dev/fd/1"), &env.file("link")] {
        let script = r#"{ echo one | "$0" ship --to "$1"; echo Z host; } >out"#;
        shell(&env, script, &file_url(&env, path, ""));
        assert_eq!(untimed(&read(&env.file("out"))), ["INFO one", "host"]);
    }
}

#[test]
fn ship_refuses_a_closed_stream() {
    let env = TestEnv::new();
    let ship = shell(&env, r#"echo one | "$0" ship --to "$1" >&-"#, &url(&env, "stdout://", ""));
    assert_eq!(ship.status.code(), Some(2), "{ship:?}");
    assert!(String::from_utf8(ship.stderr).unwrap().contains("stdout is closed"));
}

#[test]
fn ship_exits_on_closed_stdout_and_next_run_does_not_adopt_its_records() {
    let env = TestEnv::new();
    let url = url(&env, "stdout://", "");
    let first = shell(&env, r#"seq 20000 | "$0" ship --to "$1" | head -n 1"#, &url);
    assert_eq!(untimed(str::from_utf8(&first.stdout).unwrap()), ["INFO 1"]);
    let second = shell(&env, r#"echo own | "$0" ship --to "$1""#, &url);
    assert_eq!(untimed(str::from_utf8(&second.stdout).unwrap()), ["INFO own"]);
    let drain = logdrive(&["drain", env.spool_dir().to_str().unwrap(), "--to", &url]);
    // `ship` stops reading when the pipe closes, so the rest may end before the last line.
    let rest = untimed(str::from_utf8(&drain.stdout).unwrap());
    let first: usize = rest[0].strip_prefix("INFO ").unwrap().parse().unwrap();
    let expected = (first..first + rest.len()).map(|number| format!("INFO {number}"));
    assert_eq!(rest, Vec::from_iter(expected));
}

#[test]
fn timed_full_pipe_does_not_split_a_long_line() {
    let env = TestEnv::new();
    let input = input(&env, &("x".repeat(10_000) + "\n").repeat(20));
    let (mut reader, writer) = std::io::pipe().unwrap();
    let status = Command::new(env!("CARGO_BIN_EXE_logdrive"))
        .args(["ship", &input, "--deadline", "1s", "--to", &url(&env, "stdout://", "")])
        .stdout(writer)
        .stderr(Stdio::null())
        .status();
    assert_eq!(status.unwrap().code(), Some(1));
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    timing::assert_limit(!text.is_empty(), "nothing was written before the deadline");
    assert!(text.is_empty() || text.ends_with("x\n"), "{} bytes", text.len());
}

#[test]
fn companions_and_rotated_files_get_the_owner_and_mode_of_the_log() {
    use std::os::unix::fs::{MetadataExt, chown};
    let env = TestEnv::new();
    let path = env.file("logs/app.log");
    fs::create_dir(env.file("logs")).unwrap();
    fs::write(&path, "").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    let _only_as_root = chown(&path, Some(65_534), Some(65_534));
    let access = |it: fs::Metadata| (it.uid(), it.gid(), it.mode());
    let expected = access(path.metadata().unwrap());
    let url = file_url(&env, &path, "rotate.bytes=1KiB&rotate.compress=true");
    let log = Client::open(&url).unwrap();
    (0..3).for_each(|_| log.info("x".repeat(900)));
    let entries = || fs::read_dir(env.file("logs")).unwrap().map(Result::unwrap);
    wait::until("a file is compressed", || {
        entries().any(|entry| entry.path().extension().is_some_and(|it| it == "gz"))
    });
    log.close(TIMEOUT).unwrap();
    for entry in entries() {
        assert_eq!(access(entry.metadata().unwrap()), expected, "{entry:?}");
    }
}

#[test]
fn an_added_file_inherits_the_mode_unless_it_sets_one() {
    let env = TestEnv::new();
    let (dir, input) = (env.disk().display(), env.file("input"));
    fs::write(&input, "line\n").unwrap();
    let url = format!(
        "file://{dir}/main?file.mode=600&ring.dir={dir}/rings&destination.a=file://{dir}/a\
         &destination.b=file://{dir}/b&destination.b.file.mode=640&destination.c=stdout://"
    );

    let output = logdrive(&["ship", "--to", &url, input.to_str().unwrap()]);

    assert!(output.status.success(), "{output:?}");
    let mode = |name| fs::metadata(env.file(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["main", "a", "b"].map(mode), [0o600, 0o600, 0o640]);
}
