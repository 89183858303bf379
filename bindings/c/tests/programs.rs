//! Runs C and C++ programs against a receiver, and checks that they do not crash and that every
//! accepted record is delivered.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use support::{Checker, Receiver};

const RECORDS_PER_THREAD: u64 = 800;

/// Debian 12's shared libc++ is that of Clang 19, and lacks functions that the newer headers call.
const STATIC_LIBCXX: &str = "-static-libstdc++";

fn everything(options: &[&str], records_per_thread: u64, wrapper: &[&str]) {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", options, receiver.path());
    let mut command = match wrapper.split_first() {
        Some((first, rest)) => {
            let mut command = Command::new(first);
            command.args(rest).arg(program);
            command
        }
        None => Command::new(program),
    };
    let accepted =
        support::succeed(command.arg(receiver.url()).arg(records_per_thread.to_string()));
    assert_eq!(accepted.trim().parse(), Ok(4 * records_per_thread));
    assert_eq!(receiver.verified(), 4 * records_per_thread);
}

#[test]
fn every_way_to_log_arrives_exactly() {
    everything(&[], RECORDS_PER_THREAD, &[]);
}

#[test]
fn records_carry_their_attributes_and_source_location() {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()).arg("8"));
    let text = receiver.lines(&["--format", "json"]);
    let line = text.lines().find(|line| line.contains("\"value\":\"attributes\"")).unwrap();
    for expected in [
        "\"text\":\"value\"",
        "\"signed\":\"0\"",
        "\"unsigned\":\"18446744073709551615\"",
        "\"real\":\"0.5\"",
        "\"boolean\":\"true\"",
        "everything.c",
        "\"code.function.name\":\"log_all\"",
    ] {
        assert!(line.contains(expected), "{expected} in {line}");
    }
    let longer = text.lines().find(|line| line.contains(&"x".repeat(2999)));
    assert!(longer.is_some_and(|line| !line.contains(&"x".repeat(3000))));
}

#[test]
fn attributes_keep_their_types_in_the_otel_format() {
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &[], receiver.path());
    let url = format!("{}&format=otel", receiver.url());
    support::succeed(Command::new(program).arg(url).arg("8"));
    let text = receiver.lines(&["--format", "text"]);
    let line = text.lines().find(|line| line.contains("\"body\":\"attributes\"")).unwrap();
    let expected = "\"text\":\"value\",\"signed\":0,\"unsigned\":18446744073709551615,\
                    \"real\":0.5,\"boolean\":true";
    assert!(line.contains(expected), "{line}");
}

#[test]
fn printf_formats_produce_the_same_text_as_snprintf() {
    formats_match_snprintf("c/formats.c");
    formats_match_snprintf("cpp/printf.cpp");
}

fn formats_match_snprintf(source: &str) {
    let receiver = Receiver::start();
    let program = support::compile(source, &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    let [formats, texts] =
        ["formats", "texts"].map(|topic| receiver.lines(&["--topic", topic, "--format", "text"]));
    assert!(texts.lines().count() > 10_000);
    for (format, text) in formats.lines().zip(texts.lines()) {
        assert_eq!(format, text);
    }
    assert_eq!(formats.len(), texts.len());
}

#[test]
fn address_sanitizer_reports_only_a_deliberate_overflow() {
    let asan = ["-fsanitize=address,undefined", "-fno-sanitize-recover=all"];
    everything(&asan, 80, &[]);
    let receiver = Receiver::start();
    // A separate directory, or the next program would adopt and deliver this one's records.
    let elsewhere = Receiver::start();
    let bad = support::compile("c/bad_arguments.c", &asan, elsewhere.path());
    support::succeed(Command::new(bad).arg(unreachable(&elsewhere)));
    // A deliberate overflow proves that AddressSanitizer is active. UBSan is left out, because it
    // would stop the program first.
    let proof = ["-fsanitize=address", "-DPROVE_SANITIZER"];
    let program = support::compile("c/everything.c", &proof, receiver.path());
    let output = support::run(Command::new(program).arg(receiver.url()).arg("8"));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("AddressSanitizer: heap-buffer-overflow"), "{text}");
}

#[test]
fn valgrind_reports_only_a_deliberate_leak() {
    let valgrind = [
        "valgrind",
        "-q",
        "--leak-check=full",
        "--errors-for-leak-kinds=definite,possible",
        "--error-exitcode=9",
    ];
    everything(&[], 8, &valgrind);
    let receiver = Receiver::start();
    let program = support::compile("c/everything.c", &["-DPROVE_LEAK"], receiver.path());
    let mut command = Command::new(valgrind[0]);
    command.args(&valgrind[1..]).arg(program).arg(receiver.url()).arg("8");
    let output = support::run(&mut command);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(9) && text.contains("4,321"), "{}: {text}", output.status);
}

/// Returns the receiver's URL with its address replaced by a local port on which nothing listens.
fn unreachable(receiver: &Receiver) -> String {
    let url = receiver.url().replace(support::LONG_CLOSE, "");
    let (_, rest) = url.split_once("/c-tests").unwrap();
    format!("receivers://127.0.0.1:1/c-tests{rest}")
}

#[test]
fn every_bad_argument_of_every_function_gives_a_code() {
    let receiver = Receiver::start();
    let program = support::compile("c/bad_arguments.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(unreachable(&receiver)));
}

#[test]
fn threads_that_logged_can_exit_after_dlclose() {
    let receiver = Receiver::start();
    let program = support::compile("c/unload.c", &[], receiver.path());
    let mut command = Command::new(program);
    support::succeed(command.arg(support::library()).arg(receiver.url()).arg("50"));
    assert_eq!(receiver.verified(), 50);
}

#[test]
fn a_plugin_with_the_static_library_leaves_no_dangling_handler() {
    let receiver = Receiver::start();
    let plugin = receiver.path().join("plugin.so");
    let mut linker = Command::new("gcc");
    linker.args(["-shared", "-Wl,--gc-sections,--strip-debug", "-o"]).arg(&plugin);
    linker.args(["open_url", "stream", "log", "close"].map(|name| format!("-ulogdrive_{name}")));
    linker.arg("-Wl,--version-script").arg(support::package().join("tests/c/plugin.map"));
    linker.arg(support::library().with_extension("a")).args(["-lm", "-ldl"]);
    // The unoptimized archive can take over a minute to link on a busy machine.
    let linked = support::run_within(900, &linker);
    assert!(linked.status.success(), "{}", String::from_utf8_lossy(&linked.stderr));
    // `--as-needed` drops the shared library, from which this program uses no symbol.
    let program = support::compile("c/unload_plugin.c", &["-Wl,--as-needed"], receiver.path());
    support::succeed(Command::new(program).arg(plugin).arg(receiver.url()));
    assert_eq!(receiver.verified(), 1);
}

#[test]
fn refused_socket_options_do_not_stop_delivery() {
    let receiver = Receiver::start();
    let program = support::compile("c/refused_options.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 1);
}

/// Returns the number of file locks that a process holds.
fn locks_of(pid: u32) -> usize {
    let locks = std::fs::read_to_string("/proc/locks").unwrap();
    locks.lines().filter(|line| line.split_whitespace().nth(4) == Some(&pid.to_string())).count()
}

#[test]
fn a_daemon_that_closes_all_descriptors_keeps_its_files_and_loses_nothing() {
    for (store, before, after) in [("mmap", 200, 200), ("file", 200, 200), ("file", 0, 200)] {
        let receiver = Receiver::start();
        let program = support::compile("c/close_descriptors.c", &[], receiver.path());
        let mut command = Command::new(program);
        command.arg(format!("{}&spool.store={store}", receiver.url()));
        command.args([before.to_string(), after.to_string()]);
        let mut daemon = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(daemon.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "resumed\n");
        support::wait_until("the ring and spool locks", || locks_of(daemon.id()) == 2);
        assert!(daemon.wait().unwrap().success());
        let expected: String = (0..before + after).map(|number| format!("{number}\n")).collect();
        assert_eq!(receiver.lines(&[]), expected);
        assert_eq!(receiver.verified(), before + after);
    }
}

#[test]
fn children_of_a_fork_end_and_the_parent_loses_nothing() {
    let receiver = Receiver::start();
    let program = support::compile("c/fork.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 40);
}

#[test]
fn thread_cancellation_is_deferred_until_the_call_returns() {
    let receiver = Receiver::start();
    let program = support::compile("c/cancel.c", &[], receiver.path());
    let options = "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=1ms&spool.full=block\
        &spool.bytes_max=16MiB&codec=none";
    support::succeed(Command::new(program).arg(format!("{}&{options}", unreachable(&receiver))));
}

#[test]
fn forked_children_do_not_deadlock_on_inherited_locks() {
    const CHILDREN: u64 = 25;
    const RECORDS: u64 = 20;
    let receiver = Receiver::start();
    let program = support::compile("c/fork_storm.c", &[], receiver.path());
    let mut storm = Command::new(program);
    storm.arg(receiver.url() + "&ring.bytes_max=1MiB&poll.idle=5ms");
    let accepted = support::succeed(storm.args([CHILDREN.to_string(), RECORDS.to_string()]));
    assert_eq!(accepted.trim().parse(), Ok(2 * CHILDREN * RECORDS));
    receiver.verified();
    let children = receiver.lines(&["--topic", "c-tests"]);
    assert_eq!(children.lines().count() as u64, 2 * CHILDREN * RECORDS);
}

#[test]
fn two_library_copies_with_the_same_client_name_do_not_interfere() {
    const RECORDS: u64 = 500;
    let receiver = Receiver::start();
    let program = support::compile("c/two_copies.c", &[], receiver.path());
    let other = receiver.path().join("other.so");
    std::fs::copy(support::library(), &other).unwrap();
    let mut command = Command::new(program);
    command.arg(receiver.url()).arg(support::library()).arg(other);
    support::succeed(command.arg(RECORDS.to_string()));
    assert_eq!(receiver.verified(), 4 * 3 * RECORDS);
}

#[test]
fn thread_local_and_static_destructors_can_log() {
    let receiver = Receiver::start();
    let program = support::compile("cpp/destructors.cpp", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    let lines = receiver.lines(&[]);
    let count = |text: &str| lines.lines().filter(|line| *line == text).count();
    assert_eq!((count("thread"), count("main"), count("thread-local")), (3, 1, 4), "{lines}");
    // Static destructors run after logdrive's exit handler, so their records are stored but not
    // sent. `logdrive drain` delivers them.
    support::wait_until("what was stored is sent", || {
        let mut drain = Command::new(support::tool());
        drain.arg("drain").arg(receiver.path().join("spool"));
        // The exit status is ignored, because it is 1 while records remain.
        support::run(drain.args(["--to", &receiver.url(), "--deadline", "50s"]));
        receiver.verified() == 9
    });
}

#[test]
fn what_was_logged_before_and_in_exit_handlers_arrives_without_a_flush() {
    let receiver = Receiver::start();
    let program = support::compile("c/at_exit.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(receiver.verified(), 2);
}

#[test]
fn threads_start_in_a_host_with_large_thread_local_data() {
    let receiver = Receiver::start();
    let program = support::compile("c/thread_limits.c", &[], receiver.path());
    support::succeed(Command::new(program).args([&receiver.url(), "large"]));
    assert_eq!(receiver.verified(), 1);
}

#[test]
fn refused_records_are_reported_although_no_thread_can_be_started() {
    let receiver = Receiver::start();
    let program = support::compile("c/thread_limits.c", &[], receiver.path());
    let output = support::run(Command::new(program).args([&receiver.url(), "none"]));
    let warnings = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{warnings}");
    assert!(warnings.contains("logdrive: refused 1 record (starting)"), "{warnings}");
}

#[test]
fn the_process_exits_once_the_applications_last_thread_has_left() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/last_thread.c", &[], dir.path());
    for (way, records) in [("leaves", 1), ("has_another", 2)] {
        let receiver = Receiver::start();
        let printed = support::succeed(Command::new(&program).args([&receiver.url(), way]));
        assert_eq!(printed, "exited\n", "{way}");
        assert_eq!(receiver.verified(), records, "{way}");
    }
}

#[test]
fn the_process_dies_once_a_filter_has_killed_the_applications_last_thread() {
    let receiver = Receiver::start();
    let program = support::compile("c/last_thread.c", &[], receiver.path());
    let output = support::run(Command::new(program).args([&receiver.url(), "is_killed"]));
    assert_eq!(output.status.signal(), Some(libc::SIGSYS), "{output:?}");
    assert!(output.stdout.is_empty(), "no exit handler runs: {output:?}");
}

#[test]
fn a_warning_reaches_a_redirected_standard_error_but_not_a_reused_descriptor() {
    let mut receiver = Receiver::start();
    receiver.kill();
    let program = support::compile("c/reused_stderr.c", &[], receiver.path());
    let reused = ["file", "journal", "private_file", "socket", "reload", "early_file"];
    for way in reused.into_iter().chain(["log", "reopened_log", "early_log"]) {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("{}&name={way}", receiver.url());
        let bytes = support::succeed(Command::new(&program).arg(url).arg(dir.path()).arg(way));
        assert_eq!(bytes.trim() != "0", way.ends_with("log"), "{way}: {bytes} bytes");
    }
}

#[test]
fn exit_does_not_hang_while_other_threads_log() {
    let receiver = Receiver::start();
    let program = support::compile("c/exit_while_logging.c", &[], receiver.path());
    // `succeed` kills the program and fails if it runs for more than a minute.
    support::succeed(Command::new(program).arg(receiver.url()));
}

#[test]
fn a_signal_handler_logs_or_is_refused_as_reentrant() {
    let receiver = Receiver::start();
    let program = support::compile("c/signals.c", &[], receiver.path());
    support::succeed(Command::new(program).arg(receiver.url()));
}

#[test]
fn log_calls_fit_a_small_signal_stack() {
    let receiver = Receiver::start();
    let program = support::compile("c/signal_stack.c", &[support::SIGNAL_STACK], receiver.path());
    let accepted = support::succeed(Command::new(program).arg(receiver.url()));
    assert_eq!(accepted.trim().parse(), Ok(receiver.verified()));
}

#[test]
fn a_copied_logger_keeps_its_context_and_stale_handles_are_warned_of() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("cpp/copied_child.cpp", &[], dir.path());
    let output = support::run(&mut Command::new(program));
    let expected = "\
logdrive: child loggers that were freed long ago have logged 1 record so far, and may have lost \
their names and fields
logdrive: refused 1 record so far, because the client was closed
logdrive: refused 10 records so far, because the client was closed
logdrive: refused 1 record so far, because the logger is null: it is unset, or its client or \
stream could not be opened
";
    assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
    assert!(output.status.success());
}

#[test]
fn c_macros_count_calls_without_an_open_logger() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/without_logger.c", &[], dir.path());
    let output = support::run(&mut Command::new(program));
    let null =
        "because the logger is null: it is unset, or its client or stream could not be opened";
    let expected = format!(
        "logdrive: refused 1 record so far, {null}
logdrive: refused 10 records so far, {null}
logdrive: refused 1 record so far, because the client was closed
logdrive: refused 10 records so far, because the client was closed
"
    );
    assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
    assert!(output.status.success());
}

#[test]
fn a_handler_can_report_the_crash_of_a_call_with_a_dangling_string() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/dangling.c", &[], dir.path());
    for kind in ["variadic", "typed", "formatted"] {
        let at = dir.path().display();
        let url = format!("file://{at}/{kind}?ring.dir={at}/rings-{kind}&layout={{message}}");
        support::succeed(Command::new(&program).args([&url, kind]));
        let log = std::fs::read_to_string(dir.path().join(kind)).unwrap();
        assert_eq!(log, "ada\nada\nada\ncrashed\n", "{kind}");
    }
}

#[test]
fn a_kv_or_key_may_outlive_its_temporaries() {
    let dir = tempfile::tempdir().unwrap();
    // The two evaluate arguments in opposite directions.
    let cases = [("g++", Checker::Address), ("clang++-22", Checker::Valgrind)];
    for (compiler, checker) in support::by_compiler(cases) {
        let options = [&["-O0", "-g0"], checker.compiler_options()].concat();
        let program = support::compile_with(compiler, "cpp/stored.cpp", &options, dir.path());
        support::succeed(&mut checker.command(&program));
    }
}

#[test]
fn cpp_statements_are_registered_once_and_never_confused() {
    let dir = tempfile::tempdir().unwrap();
    let wrap = "-Wl,--wrap=logdrive_register";
    let merge = "-fmerge-all-constants";
    let gate = [("g++", "-O0"), ("g++", "-O2")];
    let full_run = [("g++", "-Os"), ("g++", "-O3"), ("clang++-22", "-O2")];
    for (compiler, level) in support::by_tier(&gate, &full_run) {
        // From C++20 on, an array that is filled at run time is no format.
        let options = ["-std=c++17", level, "-g0", wrap, merge];
        let program = support::compile_with(compiler, "cpp/statements.cpp", &options, dir.path());
        support::succeed(&mut Command::new(program));
    }
}

#[test]
fn a_formatter_of_the_application_always_wins() {
    let dir = tempfile::tempdir().unwrap();
    let newest = support::newest(&["-DLOGDRIVE_USE_FMT", "-lfmt"]);
    let gate = [("g++", newest.iter().map(String::as_str).collect())];
    let full_run = [
        ("g++", vec!["-std=c++17", "-lfmt"]),
        ("g++", vec!["-DWITH_STD"]),
        ("clang++-22", vec!["-stdlib=libc++", STATIC_LIBCXX, "-DWITH_STD"]),
    ];
    for (compiler, options) in support::by_tier(&gate, &full_run) {
        let options = [options, vec!["-O0", "-g0"]].concat();
        let program = support::compile_with(compiler, "cpp/formatters.cpp", &options, dir.path());
        support::succeed(&mut Command::new(program));
    }
}

#[test]
fn every_cpp_log_call_is_delivered_exactly_once() {
    let gate: [(&str, &[&str]); 2] = [
        ("g++", &["-std=c++17", "-fsanitize=address"]),
        ("g++", &["-std=c++23", "-DNEEDS_FORMAT"]),
    ];
    let full_run: [(&str, &[&str]); 3] = [
        ("g++", &["-std=c++17"]),
        ("g++", &["-std=c++17", "-DLOGDRIVE_USE_FMT", "-lfmt"]),
        ("clang++-22", &["-std=c++20", "-stdlib=libc++", STATIC_LIBCXX, "-DNEEDS_FORMAT"]),
    ];
    for (compiler, options) in support::by_tier(&gate, &full_run) {
        let receiver = Receiver::start();
        let source = "cpp/everything.cpp";
        let program = support::compile_with(compiler, source, options, receiver.path());
        let accepted = support::succeed(Command::new(program).arg(receiver.url()));
        // The program's count excludes one record, which it logs through an earlier client.
        assert_eq!(accepted.trim().parse(), Ok(receiver.verified() - 1), "{options:?}");
    }
}

#[test]
fn cpp_tells_formats_from_messages_with_names_and_values() {
    let long = "x".repeat(2000);
    let expected = [
        (r#"{},"value":"user ada bought a hat"}"#, 1),
        (r#"{},"value":"1 -2.5 true c 3"}"#, 1),
        (r#"{},"value":"{\"json\": 7}"}"#, 1),
        (r#"{},"value":"read /srv/cart"}"#, 1),
        (r#"{},"value":"padded 1 end"}"#, 1),
        (r#"{"path":"/srv/cart"},"value":"read"}"#, 1),
        (&format!(r#"{{}},"value":"{long}"}}"#), 1),
        (r#"{"user":"ada"},"value":"{} of {}"}"#, 2),
        (r#"{"user":"ada"},"value":"{} in {}"}"#, 1),
        (r#"{"user":"ada"},"value":"{} at {}"}"#, 1),
        (r#"{"user":"ada"},"value":"{}"}"#, 1),
        (r#"{"user":"ada"},"value":"GET /{id}"}"#, 1),
        (r#"{"ratio":"1.0"},"value":"ada took 2.3"}"#, 1),
        (r#"{},"value":"**ada 0xff \"\\n\""}"#, 1),
        (r#"{},"value":"-18446744073709551616 0.1 1e+05"}"#, 1),
        (r#"{"a":"1"},"value":"a"}"#, 2),
        (r#"{"b":"1"},"value":"b"}"#, 2),
        (r#"{"ada":"ada"},"value":"ada"}"#, 2),
        (r#"{"n":"1"},"value":"maybe"}"#, 2),
        (r#"{"n":"null"},"value":"maybe"}"#, 2),
        (r#"{},"value":"{} {:s} [invalid format; arguments: ada 1]"}"#, 1),
        (r#"{"user":"ada","grade":"c"},"value":"{} and {}"}"#, 1),
    ];
    for options in [["-std=c++17", "-fsanitize=address"], ["-std=c++23", "-O2"]] {
        let receiver = Receiver::start();
        let program = support::compile("cpp/texts.cpp", &options, receiver.path());
        support::succeed(Command::new(program).arg(receiver.url() + "&record.origin=false"));
        let lines = receiver.lines(&["--format", "json"]);
        let lines = lines.lines().filter(|line| !line.contains("logdrive.refused"));
        let found: Vec<_> =
            lines.map(|line| line.split_once("\"attributes\":").unwrap().1).collect();
        for (line, count) in &expected {
            assert_eq!(found.iter().filter(|found| *found == line).count(), *count, "{line}");
        }
        assert_eq!(found.len(), expected.iter().map(|(_, count)| count).sum::<usize>());
    }
}

#[test]
fn cpp_formats_produce_the_same_text_as_fmt_and_std_format() {
    // Only C++17 compiles the case with an invalid literal format.
    let gate = [("g++", vec!["-std=c++17", "-DLOGDRIVE_USE_FMT", "-lfmt"])];
    // libstdc++ 16 is no reference: it gives no text for a large number in `{:#.0f}`.
    let full_run = [("clang++-22", vec!["-stdlib=libc++", STATIC_LIBCXX, "-O0"])];
    for (compiler, options) in support::by_tier(&gate, &full_run) {
        let receiver = Receiver::start();
        let program = support::compile_with(compiler, "cpp/dialect.cpp", &options, receiver.path());
        support::succeed(Command::new(program).arg(receiver.url()));
    }
}

#[test]
fn a_throwing_callback_still_gets_receiver_up_and_down_events() {
    let sanitized = &["-fsanitize=address,undefined"][..];
    for options in support::by_tier(&[sanitized], &[&[]]) {
        let mut receiver = Receiver::start();
        let program = support::compile("cpp/events.cpp", options, receiver.path());
        let mut told =
            Command::new(program).arg(receiver.url()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(told.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "up\n", "{options:?}");
        receiver.kill();
        assert!(told.wait().unwrap().success(), "{options:?}");
    }
}

#[test]
fn the_example_servers_log_every_request() {
    let servers =
        [("examples/c/httpd.c", "libmicrohttpd"), ("examples/cpp/httpd.cpp", "cpp-httplib")];
    for (source, package) in servers {
        let receiver = Receiver::start();
        let flags = support::package_flags(package);
        // `-isystem` exempts third-party headers from the strict warnings.
        let flags: Vec<_> = flags.iter().map(|flag| flag.replace("-I", "-isystem")).collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let program = support::compile(source, &flags, receiver.path());
        let mut server = Command::new(program);
        let mut server =
            server.arg(receiver.url()).arg("0").stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let address = line.trim().strip_prefix("listening on ").unwrap();
        for (path, status) in [("/", "200 OK"), ("/absent", "404 Not Found")] {
            let mut connection = TcpStream::connect(address).unwrap();
            connection
                .write_all(
                    format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n")
                        .as_bytes(),
                )
                .unwrap();
            let mut answer = String::new();
            connection.read_to_string(&mut answer).unwrap();
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{source}: {answer}");
        }
        support::succeed(Command::new("kill").arg(server.id().to_string()));
        assert!(server.wait().unwrap().success(), "{source}");
        assert_eq!(receiver.verified(), 3, "{source}");
        let text = receiver.lines(&["--format", "json"]);
        assert!(text.contains("\"path\":\"/absent\""), "{source}: {text}");
    }
}
