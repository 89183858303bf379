//! Tests the sinks for C++ logging frameworks by comparing the delivered records with the
//! framework's own log file. Each program runs without logdrive, with it, with a stalled server,
//! and with an abort at the end. Further tests cover exit, plugins, signal stacks and formatters.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;
#[path = "../../../tests/support/timing.rs"]
mod timing;

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use support::{Checker, Receiver, abseil_flags, newest};

/// URL options with a `linger` so long that records are delivered only by a flush.
const OPTIONS: &str = "format=otel&linger=10s&name=sinks";

/// What the programs that mask their messages must not reveal.
const CARD: &str = "4111222233334444";

/// A line in glog's layout: `I1226 01:02:03.456789 4711 file.cpp:12] text`.
#[derive(Debug, PartialEq)]
struct Line {
    time: String,
    thread: String,
    /// The level's letter, the location and the text, which are the same in every run.
    event: String,
}

impl Line {
    /// Returns `None` for a line without a location, such as a header or a stack frame.
    fn parse(line: &str) -> Option<Self> {
        let (head, text) = line.split_once("] ").filter(|(head, _)| head.contains(".cpp:"))?;
        let [level, time, thread, place] = head.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let event = format!("{} {place} {text}", level[..1].replace('C', "F"));
        Some(Self { time: time.into(), thread: thread.into(), event })
    }

    fn of_record(record: &Value) -> Option<Self> {
        let text = |name: &str| record[name].as_str();
        let file = text("code.file.path")?.rsplit('/').next().unwrap();
        let logger = text("otel.scope.name").map(|name| format!("{name}: ")).unwrap_or_default();
        // Abseil prints a verbose entry as INFO.
        let level = if record["verbosity"].is_null() { &text("severity_text")?[..1] } else { "I" };
        let body = text("body")?;
        Some(Self {
            time: text("timestamp")?[11..26].into(),
            thread: record["thread.id"].to_string(),
            event: format!("{level} {file}:{} {logger}{body}", record["code.line.number"]),
        })
    }
}

/// Compiles the program `name` from `tests/sinks` into `dir`.
fn compile(name: &str, flags: &[String], dir: &Path) -> PathBuf {
    let flags: Vec<_> =
        ["-O0", "-g0"].into_iter().chain(flags.iter().map(String::as_str)).collect();
    support::compile(&format!("sinks/{name}.cpp"), &flags, dir)
}

/// Runs a program from `tests/sinks`, and returns the lines of the framework's own log file. `end`
/// tells the program how to terminate: "exit" or "abort".
fn run(program: &Path, end: &str, url: Option<&str>) -> Vec<Line> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("own.log");
    let output = support::run(Command::new(program).arg(&file).arg(end).args(url).env("TZ", "UTC"));
    assert_eq!(output.status.success(), end == "exit", "{output:?}");
    fs::read_to_string(file).unwrap().lines().filter_map(Line::parse).collect()
}

/// Asserts that the delivered records match the lines of the log file, and returns the records.
fn assert_delivered(receiver: &Receiver, file: &[Line]) -> Vec<Value> {
    let records: Vec<Value> =
        receiver.lines(&[]).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let events = records.iter().filter(|it| !is_stack_trace(it)).filter_map(Line::of_record);
    // Both lists are sorted, because order is preserved only within a thread.
    let mut delivered: Vec<_> = events.collect();
    let mut expected: Vec<_> = file.iter().collect();
    delivered.sort_by(|a, b| (&a.time, &a.event).cmp(&(&b.time, &b.event)));
    expected.sort_by_key(|line| (&line.time, &line.event));
    assert_eq!(delivered.iter().collect::<Vec<_>>(), expected);
    records
}

/// Asserts that a file gets the lines of the framework's pattern.
fn assert_same_lines(program: &Path) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(program);
    support::succeed(command.arg(dir.path().join("own.log")).arg("exit").arg(file_url(dir.path())));
    let [own, mut ours] = ["own.log", "out.log"].map(|name| {
        let text = fs::read_to_string(dir.path().join(name)).unwrap();
        let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
        lines.sort();
        lines
    });
    // The thread of the asynchronous logger may log at the very moment at which the exit ends the
    // pipeline, and that call is repeated in the next one.
    let repeated = ours.windows(2).position(|it| it[0] == it[1] && it[0].contains("] queued: "));
    if let Some(index) = repeated {
        ours.remove(index);
    }
    assert_eq!(ours, own);
}

fn is_stack_trace(record: &Value) -> bool {
    record["body"].as_str().unwrap().starts_with("*** Check failure stack trace")
}

/// Tests the sink for `framework` in every scenario. Returns the records that were delivered in the
/// scenario that aborts.
fn compare(framework: &str, flags: &[String]) -> Vec<Value> {
    let dir = tempfile::tempdir().unwrap();
    let program = compile(framework, flags, dir.path());
    if matches!(framework, "spdlog" | "quill") {
        assert_same_lines(&program);
    }
    let events = |file: &[Line]| file.iter().map(|it| it.event.clone()).collect::<Vec<_>>();
    let url = |receiver: &Receiver| format!("{}&{OPTIONS}", receiver.url());
    let alone = events(&run(&program, "exit", None));
    assert!(alone.len() > 40, "{alone:?}");

    let receiver = Receiver::start();
    let file = run(&program, "exit", Some(&url(&receiver)));
    assert_eq!(events(&file), alone);
    assert_delivered(&receiver, &file);

    let mut receiver = Receiver::start();
    receiver.kill();
    let stalled = TcpListener::bind(receiver.address()).unwrap();
    let file = run(&program, "exit", Some(&url(&receiver)));
    assert_eq!(events(&file), alone);
    drop(stalled);
    receiver.start_again();
    let mut drain = Command::new(support::tool());
    drain.args(["drain", "--to", &url(&receiver)]).arg(receiver.path().join("spool"));
    support::succeed(&mut drain);
    assert_delivered(&receiver, &file);

    let receiver = Receiver::start();
    let file = run(&program, "abort", Some(&url(&receiver)));
    assert!(file.last().unwrap().event.starts_with('F'), "{file:?}");
    assert_delivered(&receiver, &file)
}

fn warning(records: &[Value]) -> &Value {
    records.iter().find(|record| record["severity_text"] == "WARN").unwrap()
}

#[test]
fn oldest_spdlog_sink_matches_the_log_file() {
    compare("spdlog", &support::package_flags("spdlog"));
}

#[test]
fn newest_spdlog_sink_matches_the_log_file_and_sends_context() {
    let flags = ["-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL", "-lspdlog", "-lfmt"];
    let records = compare("spdlog", &newest(&flags));
    assert_eq!(warning(&records)["user"], "ada");
    assert_eq!(warning(&records)["context"]["logdrive.reserved"], "kept", "{}", warning(&records));
}

#[test]
fn oldest_glog_sink_matches_the_log_file() {
    compare("glog", &support::package_flags("libglog"));
}

#[test]
fn newest_glog_sink_matches_the_log_file() {
    compare("glog", &newest(&["-DGLOG_USE_GLOG_EXPORT", "-lglog"]));
}

#[test]
fn abseil_sink_matches_the_log_output_and_sends_the_stack_trace() {
    let records = compare("absl", &abseil_flags());
    assert_eq!(records.iter().filter(|record| is_stack_trace(record)).count(), 1);
    for (verbosity, severity) in [(1, "DEBUG"), (3, "TRACE")] {
        let record = records.iter().find(|record| record["verbosity"] == verbosity).unwrap();
        assert_eq!(record["severity_text"], severity);
    }
}

#[test]
fn quill_sink_matches_the_log_file_and_sends_named_arguments_and_tags() {
    let records = compare("quill", &newest(&[]));
    assert_eq!(warning(&records)["user"], "ada");
    assert_eq!(warning(&records)["tags"], "#db #slow");
}

#[test]
fn quills_default_line_is_recognized_and_its_mdc_is_split_into_attributes() {
    let dir = tempfile::tempdir().unwrap();
    support::succeed(&mut Command::new(compile("quill_mdc", &newest(&[]), dir.path())));
}

#[test]
fn a_flush_of_spdlog_waits_for_the_file_unless_that_is_turned_off() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("spdlog_flush", &support::package_flags("spdlog"), dir.path());
    let url = file_url(dir.path()) + "&linger=10s";
    let read = || fs::read_to_string(dir.path().join("out.log")).unwrap();
    support::succeed(Command::new(&program).arg(&url));
    assert!(read().contains("ERROR the reason") && !read().contains("no wait"), "{}", read());
    support::succeed(Command::new(&program).arg(&url).arg("recover"));
    assert_eq!(read().matches("ERROR no wait").count(), 1, "{}", read());
}

#[test]
fn the_spdlog_sink_sends_only_the_output_of_a_custom_formatter() {
    let dir = tempfile::tempdir().unwrap();
    for option in ["-frtti", "-fno-rtti"] {
        let flags = [support::package_flags("spdlog"), vec![option.to_owned()]].concat();
        let program = compile("spdlog_formatter", &flags, dir.path());
        assert_eq!(support::succeed(&mut Command::new(program)), "password ***\nplain\n");
    }
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_unstable();
    lines
}

/// Runs a program that prints each message that outputs other than its pattern's file must get, and
/// that logs a card number, which its formatters mask.
fn assert_masked_in_every_output(program: &Path) {
    const TEXT: &str = "%3Fformat=text";
    // A sink treats patterns differently if an output writes their lines.
    for has_lines in [true, false] {
        let receiver = Receiver::start();
        let at = receiver.path().display();
        let mut url = format!("{}&format=json&level=info&recorder=debug", receiver.url());
        url += &format!("&destination.json=file://{at}/json.log");
        url += &format!("&destination.layout=file://{at}/layout.log{TEXT}%26layout={{message}}");
        if has_lines {
            url += &format!("&destination.lines=file://{at}/lines.log{TEXT}");
            url += &format!("&destination.console=stderr://{TEXT}");
        }
        let output = support::run(Command::new(program).arg(url));
        assert!(output.status.success(), "{output:?}");
        let expected = String::from_utf8(output.stdout).unwrap();
        let read = |name: &str| fs::read_to_string(receiver.path().join(name)).unwrap();

        for documents in [receiver.lines(&[]), read("json.log")] {
            assert!(!documents.contains(CARD), "{documents}");
            let mut messages = String::new();
            for document in documents.lines() {
                let document: Value = serde_json::from_str(document).unwrap();
                let message = document["message"].as_str().unwrap();
                assert!(!message.contains("user") || document["user"] == "ada", "{document}");
                messages += &format!("{message}\n");
            }
            assert_eq!(sorted(&messages), sorted(&expected));
        }
        assert_eq!(sorted(&read("layout.log")), sorted(&expected));
        if has_lines {
            for lines in [read("lines.log"), String::from_utf8(output.stderr).unwrap()] {
                assert!(!lines.contains(CARD), "{lines}");
                assert!(expected.lines().all(|message| lines.contains(message)), "{lines}");
            }
        }
    }
}

#[test]
fn oldest_spdlog_masks_the_message_for_every_output() {
    let dir = tempfile::tempdir().unwrap();
    let flags = support::package_flags("spdlog");
    assert_masked_in_every_output(&compile("spdlog_masking", &flags, dir.path()));
}

#[test]
fn newest_spdlog_masks_the_message_and_the_mdc_for_every_output() {
    let dir = tempfile::tempdir().unwrap();
    let flags = newest(&["-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL", "-lspdlog", "-lfmt"]);
    assert_masked_in_every_output(&compile("spdlog_masking", &flags, dir.path()));
}

#[test]
fn quill_masks_the_message_and_its_named_arguments_for_every_output() {
    let dir = tempfile::tempdir().unwrap();
    assert_masked_in_every_output(&compile("quill_masking", &newest(&[]), dir.path()));
}

/// Runs a program with `redact=pin,auth`. Returns its file, followed by its standard output.
fn redacted_lines(name: &str, flags: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let at = dir.path().display();
    let url =
        format!("file://{at}/app.log?ring.dir={at}/ring&spool.dir={at}/spool&redact=pin,auth");
    let output = support::run(Command::new(compile(name, &newest(flags), dir.path())).arg(url));
    assert!(output.status.success(), "{output:?}");
    fs::read_to_string(dir.path().join("app.log")).unwrap()
        + str::from_utf8(&output.stdout).unwrap()
}

#[test]
fn a_sink_spools_its_records_while_a_secret_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("spdlog_secret", &support::package_flags("spdlog"), dir.path());
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = dir.path().display();
    let url = format!(
        "receivers+tls://{}/app?ring.dir={at}/ring&spool.dir={at}/spool&tls.ca_file={at}/late.pem",
        server.local_addr().unwrap()
    );

    let output = support::run(Command::new(program).arg(url));

    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{output:?}");
    assert!(warnings.contains("left 1 record in the spool"), "{warnings}");
    assert!(warnings.contains("late.pem: No such file"), "{warnings}");
}

#[test]
fn only_our_spdlog_sink_gets_a_redacted_mdc() {
    let flags = ["-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL", "-lspdlog", "-lfmt"];
    assert_eq!(
        redacted_lines("spdlog_redact", &flags),
        "paid auth:[REDACTED] order:47 pin:[REDACTED]\npaid auth:open, sesame order:47 pin:7\n"
    );
}

#[test]
fn quills_named_arguments_are_redacted_in_any_pattern() {
    let message = "{a} 47 with [REDACTED] and [REDACTED]";
    let named = "order: 47, auth: [REDACTED], pin: [REDACTED]";
    let moved = r"\x01 [REDACTED] of [REDACTED]";
    let expected = format!("{message} | {named}\n{message:.18}\n{named}\n{moved}\n");
    assert_eq!(redacted_lines("quill_redact", &[]), expected);
}

#[test]
fn a_file_gets_the_lines_of_spdlogs_patterns_and_levels_apply_by_logger() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("spdlog_lines", &support::package_flags("spdlog"), dir.path());
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    let json = format!("file://{}/json.log%3Fformat=json", dir.path().display());
    let options = format!("&level=info,db=debug&site.rate_max=5/h&destination.json={json}");
    let mut command = Command::new(program);
    support::succeed(command.arg(file_url(dir.path()) + &options).arg(dir.path().join("own.log")));

    let (ours, own) = (read("out.log"), read("own.log"));
    assert_eq!(own.lines().count(), 7);
    let by_factory = ours.strip_prefix(&own).unwrap_or_else(|| panic!("{ours}"));
    let details = by_factory.matches("Z DEBUG detail logger=db ").count();
    // A slow run has one summary before that at the close.
    let summaries = by_factory.lines().filter(|line| line.contains(" from db: (any message)"));
    let count = |line: &str| line.split_once("suppressed ")?.1.split(' ').next()?.parse().ok();
    let suppressed: Vec<usize> = summaries.filter_map(count).collect();
    assert_eq!((details, suppressed.iter().sum()), (5, 35_usize), "{by_factory}");
    assert_eq!(by_factory.lines().count(), details + suppressed.len(), "{by_factory}");
    let json = read("json.log");
    let records = Vec::from_iter(json.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
    assert_eq!([&records[0]["message"], &records[5]["message"]], ["Zoë", "<custom>"]);
    assert!(!json.contains("logdrive.line"));
}

/// Runs `sinks/levels.cpp`, which must log its one DEBUG record during the temporary level.
fn assert_follows(flags: &[String], options: &str) {
    let dir = tempfile::tempdir().unwrap();
    let tool = support::tool();
    let command = format!("{} level shop --dir {}/ring", tool.display(), dir.path().display());
    let mut program = Command::new(compile("levels", flags, dir.path()));
    support::succeed(program.arg(file_url(dir.path()) + "&name=shop" + options).arg(command));
    let text = fs::read_to_string(dir.path().join("out.log")).unwrap();
    assert!(text.matches(" raised").count() == 1 && !text.contains("hidden"), "{text}");
}

#[test]
fn spdlog_follows_a_temporary_rule_beside_a_recorder() {
    let flags = [support::package_flags("spdlog"), vec!["-DSPDLOG".to_owned()]].concat();
    assert_follows(&flags, "&recorder=debug");
}

#[test]
fn quill_follows_a_temporary_rule() {
    assert_follows(&newest(&["-DQUILL"]), "");
}

#[test]
fn glog_follows_a_temporary_level() {
    assert_follows(&newest(&["-DGLOG", "-DGLOG_USE_GLOG_EXPORT", "-lglog"]), "");
}

#[test]
fn abseil_follows_a_temporary_level() {
    assert_follows(&abseil_flags(), "");
}

/// What a scenario of `sinks/owned.cpp` or `sinks/owned_others.cpp` has written.
struct Outputs {
    /// Our file.
    ours: String,
    /// The application's own file.
    own: String,
    /// Standard error and our file, either of which may get a warning.
    warnings: String,
}

impl Outputs {
    fn assert_only_recorded(&self, text: &str) {
        let lines = Vec::from_iter(self.ours.lines().filter(|line| line.contains(text)));
        assert!(lines.len() == 1 && lines[0].contains("flight_recorder=error"), "{}", self.ours);
        assert!(!self.own.contains(text), "{}", self.own);
    }

    fn assert_warns_once(&self, text: &str) {
        assert_eq!(self.warnings.matches(text).count(), 1, "{}", self.warnings);
    }

    fn assert_no_warning(&self) {
        assert!(!self.warnings.contains("flight recorder"), "{}", self.warnings);
    }
}

/// Runs a scenario, which checks the framework's levels itself.
fn play(mut program: Command, scenario: &str, options: &str) -> Outputs {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let command = format!("{} level shop --dir {path}/ring", support::tool().display());
    let url = file_url(dir.path()) + "&name=shop" + options;
    let output = support::run(program.args([scenario, &url, &command, &path.to_string()]));
    let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap_or_default();
    assert!(output.status.success(), "{scenario}: {output:?}\n{}", read("answers.log"));

    let warnings = read("err.log") + &read("out.log");
    Outputs { ours: read("out.log"), own: read("own.log"), warnings }
}

/// A scenario's name, its URL options, and the check of its outputs.
type Scenario = (&'static str, &'static str, fn(&Outputs));

const EXPLICIT: &str = "&level=info&recorder=debug";
const AUTOMATIC: &str = "&recorder=debug";

/// The scenarios mostly wait for the poll of the control file, so they run at the same time.
fn play_all(program: impl Fn() -> Command + Sync, scenarios: &[Scenario]) {
    std::thread::scope(|scope| {
        for (name, options, check) in scenarios {
            scope.spawn(|| check(&play(program(), name, options)));
        }
    });
}

fn is_recorded_quietly(outputs: &Outputs) {
    outputs.assert_only_recorded("detail");
    outputs.assert_no_warning();
}

fn is_recorded_with_a_warning(outputs: &Outputs) {
    outputs.assert_only_recorded("detail");
    outputs.assert_warns_once("logdrive has ");
}

fn is_skipped_with_a_warning(outputs: &Outputs) {
    assert!(!outputs.ours.contains("detail") && !outputs.own.contains("detail"), "{}", outputs.own);
    outputs.assert_warns_once("it does not record ");
}

fn has_raised(outputs: &Outputs) {
    assert!(outputs.ours.contains("raised") && !outputs.own.contains("raised"), "{}", outputs.ours);
}

#[test]
fn spdlogs_levels_and_sinks_stay_the_applications() {
    let dir = tempfile::tempdir().unwrap();
    let flags = [support::package_flags("spdlog"), vec!["-fsanitize=thread".to_owned()]].concat();
    let program = compile("owned", &flags, dir.path());
    let scenarios: &[Scenario] = &[
        ("explicit", EXPLICIT, is_recorded_quietly),
        ("automatic", AUTOMATIC, is_recorded_with_a_warning),
        ("automatic", EXPLICIT, is_recorded_with_a_warning),
        ("early failure", AUTOMATIC, |it| it.assert_only_recorded("detail")),
        // The exit omits the warning if a poll of the control file holds the framework's entry.
        ("early failure", "&recorder=debug&control=off", is_recorded_with_a_warning),
        ("other sink", AUTOMATIC, is_skipped_with_a_warning),
        ("added sink", AUTOMATIC, |it| assert_eq!(it.own.matches("detail").count(), 1)),
        ("sessions", AUTOMATIC, |it| it.assert_only_recorded("detail")),
        ("change", "", has_raised),
        ("unrelated", "", has_raised),
        ("unregistered", "", |it| it.assert_warns_once("does not know the logger 'apart'")),
        ("unregistered", AUTOMATIC, |it| it.assert_warns_once("does not know the logger 'apart'")),
        ("short-lived", AUTOMATIC, |it| assert_eq!(it.ours.matches("done").count(), 2)),
    ];
    play_all(|| Checker::Thread.command(&program), scenarios);
}

const OTHER_FRAMEWORKS: &[Scenario] = &[
    ("explicit", EXPLICIT, is_recorded_quietly),
    ("automatic", EXPLICIT, is_recorded_with_a_warning),
    ("other sink", EXPLICIT, is_skipped_with_a_warning),
    ("change", "", |it| assert!(it.ours.contains("raised"), "{}", it.ours)),
];

#[test]
fn quills_levels_stay_the_applications() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("owned_others", &newest(&["-DQUILL"]), dir.path());
    play_all(|| Command::new(&program), OTHER_FRAMEWORKS);
}

#[test]
fn abseils_verbosity_stays_the_applications() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("owned_others", &abseil_flags(), dir.path());
    play_all(|| Command::new(&program), OTHER_FRAMEWORKS);
}

#[test]
fn a_plugin_can_be_unloaded_during_a_change() {
    let dir = tempfile::tempdir().unwrap();
    let exports = support::package().join("tests/c/plugin.map");
    let exports = format!("-Wl,--version-script={}", exports.display());
    let shared = ["-shared", "-fPIC", "-fvisibility=hidden", "-fno-gnu-unique", &exports];
    let spdlog = support::package_flags("spdlog");
    let flags = [shared.map(str::to_owned).to_vec(), spdlog.clone()].concat();
    let plugin = compile("spdlog_plugin", &flags, dir.path());
    let program = compile("spdlog_host", &spdlog, dir.path());
    let host = || {
        let mut command = Command::new(&program);
        command.env("PLUGIN", &plugin);
        command
    };
    play_all(host, &[("its sink", "", has_raised), ("its logger", "", has_raised)]);
}

#[test]
fn the_spdlog_sink_uses_no_heap_for_a_first_event_or_at_exit() {
    let dir = tempfile::tempdir().unwrap();
    let program = compile("spdlog_heap", &support::package_flags("spdlog"), dir.path());
    support::succeed(Command::new(program).arg(file_url(dir.path()) + AUTOMATIC));
    let text = fs::read_to_string(dir.path().join("out.log")).unwrap();
    assert!(text.contains("first"), "{text}");
}

#[test]
fn fatal_records_fit_a_small_signal_stack() {
    let receiver = Receiver::start();
    let mut flags = support::package_flags("spdlog");
    flags.extend(["-lglog", support::SIGNAL_STACK].map(str::to_owned));
    let program = compile("signal_stack", &flags, receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 3);
}

#[test]
fn every_load_of_a_plugin_shares_one_client_and_passes_the_checkers() {
    const LOADS: u64 = 3;
    let dir = tempfile::tempdir().unwrap();
    let exports = support::package().join("tests/c/plugin.map");
    let exports = format!("-Wl,--version-script={}", exports.display());
    let flags = ["-shared", "-fPIC", "-fvisibility=hidden", "-fno-gnu-unique", &exports];
    let plugin = compile("plugin", &flags.map(str::to_owned), dir.path());
    for checker in [Checker::Address, Checker::Thread, Checker::Valgrind] {
        let receiver = Receiver::start();
        let options = match checker {
            // Valgrind 3.19 reports the loader's own reads if dlopen loads a library that has
            // $ORIGIN in its search path, as GCC's libstdc++ may. So the host loads that at its
            // start.
            Checker::Valgrind => &["-Wl,--no-as-needed", "-lstdc++"],
            _ => checker.compiler_options(),
        };
        let host = support::compile("c/reload.c", options, dir.path());
        let mut host = checker.command(&host);
        support::succeed(host.arg(&plugin).arg(receiver.url()).arg(LOADS.to_string()));
        assert_eq!(receiver.verified(), LOADS, "{checker:?}");
    }
}

/// Returns the linker flags that put `library` before and after logdrive, which decides the order
/// in which they are finalized.
fn link_orders(library: &str) -> [String; 2] {
    [format!("-Wl,-l{library}"), format!("-l{library}")]
}

#[test]
fn a_library_destructor_can_log_in_either_link_order() {
    let dir = tempfile::tempdir().unwrap();
    let mut linker = support::compiler("g++");
    linker.args(["-shared", "-fPIC", "-o"]).arg(dir.path().join("libpool.so"));
    support::succeed(
        linker.arg(support::package().join("tests/sinks/glog_pool.cpp")).arg("-lglog"),
    );
    let path = dir.path().display();
    for pool in link_orders("pool") {
        let search = format!("-Wl,--no-as-needed,-L{path},-rpath,{path}");
        let program = compile("glog_exit", &[search, pool.clone(), "-lglog".into()], dir.path());
        let files = tempfile::tempdir().unwrap();
        support::succeed(Command::new(program).args([&file_url(files.path()), "return"]));
        let text = fs::read_to_string(files.path().join("out.log")).unwrap();
        assert!(text.contains("connections were not returned"), "{pool}: {text}");
    }
}

/// glog itself crashes in a few exits, if a thread logs just after its static data is destroyed. A
/// wait at that point would make it crash in all.
#[test]
fn timed_the_exit_does_not_wait_after_glog_is_finalized() {
    const EXITS: usize = 10;
    let dir = tempfile::tempdir().unwrap();
    for glog in link_orders("glog") {
        let flags = newest(&["-DGLOG_USE_GLOG_EXPORT", "-Wl,--no-as-needed", &glog]);
        let mut program = Command::new(compile("glog_exit", &flags, dir.path()));
        program.args([&file_url(dir.path()), "thread"]);
        let crashes = (0..EXITS).filter(|_| !support::run(&mut program).status.success()).count();
        assert!(crashes < EXITS, "{glog}: every exit crashed");
        timing::assert_limit(crashes <= EXITS / 2, &format!("{glog}: {crashes} crashes"));
    }
}

#[test]
fn a_sink_that_glog_forgets_at_shutdown_is_not_reported_as_a_leak() {
    let dir = tempfile::tempdir().unwrap();
    let flags = newest(&["-DGLOG_USE_GLOG_EXPORT", "-lglog", "-fsanitize=address"]);
    let mut program = Checker::Address.command(&compile("glog_exit", &flags, dir.path()));
    support::succeed(program.args([&file_url(dir.path()), "shutdown"]));
}

fn file_url(dir: &Path) -> String {
    let dir = dir.display();
    format!("file://{dir}/out.log?ring.dir={dir}/ring&spool.dir={dir}/spool")
}
